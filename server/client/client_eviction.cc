#include "server/client/client_eviction.h"

#include <algorithm>
#include <tuple>
#include <vector>

#include "server/client/client_context.h"
#include "server/client/client_set.h"

namespace capstan {

void ClientEviction::recount(Connection& connection) {
  size_t bytes = connection.memory_bytes();
  if (bytes < kSmallBytes || connection.dead() || connection.session.no_evict) bytes = 0;
  if (bytes != 0 || connection.counted_bytes != 0) connection.count_in_shares(bytes != 0);
  if (bytes > largest_bytes_ || connection.counted_bytes == largest_bytes_) largest_bytes_ = bytes;
  const uint64_t change = bytes - std::exchange(connection.counted_bytes, bytes);
  if (change == 0) return;
  own_bytes_ += change;
  context_.shared().add_client_memory(change);
}

// Stalled clients go first, and among equals the largest.
void ClientEviction::evict(bool only_stalled) {
  const ClientMemoryLimits& limits = context_.settings().client_memory;
  const auto exceeds = [this](uint64_t limit, uint64_t exempt_bytes) {
    return own_bytes_ - exempt_bytes > limit / context_.workers() &&
           context_.shared().client_memory() - exempt_bytes > limit;
  };
  const auto is_over = [&] {
    return only_stalled ? exceeds(limits.stalled_bytes, 0)
                        : exceeds(limits.hard_bytes, 0) || exceeds(limits.shared_bytes, largest_bytes_);
  };
  if (!is_over()) return;
  std::vector<std::tuple<bool, size_t, uint64_t, Connection*>> candidates;
  clients_.for_each([&](Connection& connection) {
    if (connection.counted_bytes != 0) recount(connection);
    if (connection.counted_bytes == 0) return;
    if (const bool is_stalled = connection.is_stalled(); is_stalled || !only_stalled)
      candidates.emplace_back(is_stalled, connection.counted_bytes, connection.session.id, &connection);
  });
  std::ranges::sort(candidates, std::greater());
  for (const auto& [is_stalled, bytes, id, connection] : candidates) {
    recount(*connection);  // it may be the largest now
    if (!is_over()) return;
    connection->evict();
    connection->drop_buffers();
  }
}

}  // namespace capstan
