#include "server/execution/fetch_budget.h"

#include "base/clock.h"
#include "server/shard/commands/cold_attempt.h"
#include "server/shard/shard.h"

namespace capstan {

// Most tasks never fetch, so a first attempt is not timed. Being preempted is no cost of repeating a task.
CommandResult FetchBudget::attempt(Shard& shard, absl::FunctionRef<CommandResult()> run) {
  if (!has_fetched()) return run();
  const int64_t begin_ns = thread_cpu_ns();
  shard.keyspace().rows().set_blocking(spent_ >= kWhole);
  shard.cold_attempt().repeat_draws(seed_);
  CommandResult result = run();
  shard.cold_attempt().repeat_draws(0);
  shard.keyspace().rows().set_blocking(false);
  attempt_us_ = static_cast<uint32_t>((thread_cpu_ns() - begin_ns) / 1000);
  if (result.outcome != TaskOutcome::kFetch) *this = {};
  return result;
}

void FetchBudget::spend(Shard& shard) {
  constexpr uint64_t kDiskReadUs = 1000;
  const ColdAttempt::Miss miss = shard.cold_attempt().last_miss();
  if (miss.pages == 0) {
    // A task that needs more rows than the cache holds loses some during each fetch.
    spent_ += kWhole / 8;
    return;
  }
  seed_ = miss.seed;
  if (attempt_us_ > miss.pages * kDiskReadUs) {
    spent_ += kWhole / 2;  // repeating it takes longer than reading would
  } else if (miss.is_shared) {
    spent_ += kWhole / 3 + 1;  // the consumers of a queue all need its first page, and a few of them use it up
  } else {
    ++spent_;  // a script meets one page at a time
  }
}

}  // namespace capstan
