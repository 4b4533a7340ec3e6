#include "server/execution/fetch_budget.h"

#include "base/clock.h"
#include "server/shard/shard.h"

namespace capstan {

// A task that needs more rows than the cache holds loses some during each fetch, so it gets only a few attempts. A
// script meets one cold page at a time, so it gets many, unless repeating it takes longer than reading would.
uint16_t FetchBudget::cost(size_t cold_pages, int64_t attempt_ns) {
  constexpr int64_t kDiskReadNs = 1'000'000;
  if (cold_pages == 0) return kWhole / 8;
  return attempt_ns > static_cast<int64_t>(cold_pages) * kDiskReadNs ? kWhole / 2 : 1;
}

// Most tasks never fetch, so a first attempt is not timed.
CommandResult FetchBudget::attempt(Shard& shard, absl::FunctionRef<CommandResult()> run) {
  const bool is_first = spent_ == 0;
  const int64_t begin_ns = is_first ? 0 : monotonic_ns();
  if (!is_first) shard.keyspace().rows().set_blocking(spent_ >= kWhole);
  CommandResult result = run();
  if (!is_first) shard.keyspace().rows().set_blocking(false);
  if (result.outcome == TaskOutcome::kFetch) {
    spent_ += cost(shard.cold_pages(), is_first ? 0 : monotonic_ns() - begin_ns);
  } else {
    spent_ = 0;
  }
  return result;
}

}  // namespace capstan
