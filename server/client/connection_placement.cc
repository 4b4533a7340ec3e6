#include "server/client/connection_placement.h"

#include <algorithm>
#include <ranges>
#include <tuple>

#include "server/config/descriptor_limit.h"

namespace capstan {

// With one other worker for each owner, an owner takes an equal share: that worker alone would be the bottleneck for
// requests without pipelining. With two it takes a quarter of another worker's share, and with three a ninth.
unsigned ConnectionPlacement::choose(unsigned acceptor, std::span<const unsigned> owners) {
  const double others_per_owner =
      static_cast<double>(workers_.size() - owners.size()) / static_cast<double>(std::max<size_t>(owners.size(), 1));
  const double owner_weight = std::max(1.0, others_per_owner * others_per_owner);
  const auto rank = [&](unsigned worker) {
    const uint32_t in_transit = workers_[worker].in_transit.load(std::memory_order_relaxed);
    const uint32_t connections = workers_[worker].open.load(std::memory_order_relaxed) + in_transit;
    const bool is_owner = std::ranges::binary_search(owners, worker);
    const bool is_full = worker != acceptor && in_transit >= kClientsInTransit;
    const bool is_idle_owner = is_owner && connections == 0;
    const double load_with_it = (connections + 1.0) * (is_owner ? owner_weight : 1.0);
    return std::tuple(is_full, !is_idle_owner, load_with_it, !is_owner, worker != acceptor);
  };
  const unsigned best = std::ranges::min(std::views::iota(0U, static_cast<unsigned>(workers_.size())), {}, rank);
  if (best == acceptor || workers_[best].in_transit.fetch_add(1, std::memory_order_relaxed) < kClientsInTransit)
    return best;
  arrived(best);  // another acceptor has taken the last place meanwhile
  return acceptor;
}

}  // namespace capstan
