#include "lmdb-store/io/sync_timer.h"

#include <algorithm>
#include <mutex>

#include "base/clock.h"

namespace capstan::lmdb_store {
namespace {

struct SyncTimes {
  std::mutex mutex;
  std::list<int64_t> started_ms;  // ascending
  int64_t period = 0;
  int64_t longest_ms = 0;  // in that period
  int64_t previous_longest_ms = 0;

  void advance(int64_t now_ms) {
    constexpr int64_t kPeriodMs = 10'000;
    const int64_t passed = now_ms / kPeriodMs - period;
    if (passed == 0) return;
    period += passed;
    previous_longest_ms = passed == 1 ? longest_ms : 0;
    longest_ms = 0;
  }
};

// Never destroyed, because another thread may be in a sync when the process exits.
SyncTimes& sync_times() {
  static auto* const times = new SyncTimes();
  return *times;
}

}  // namespace

SyncTimer::SyncTimer() {
  SyncTimes& times = sync_times();
  const std::lock_guard lock(times.mutex);
  started_ms_ = times.started_ms.insert(times.started_ms.end(), monotonic_ms());
}

SyncTimer::~SyncTimer() {
  SyncTimes& times = sync_times();
  const std::lock_guard lock(times.mutex);
  const int64_t now_ms = monotonic_ms();
  times.advance(now_ms);
  times.longest_ms = std::max(times.longest_ms, now_ms - *started_ms_);
  times.started_ms.erase(started_ms_);
}

int64_t SyncTimer::running_ms() {
  SyncTimes& times = sync_times();
  const std::lock_guard lock(times.mutex);
  return times.started_ms.empty() ? 0 : monotonic_ms() - times.started_ms.front();
}

int64_t SyncTimer::slowest_ms() {
  const int64_t oldest_ms = running_ms();
  SyncTimes& times = sync_times();
  const std::lock_guard lock(times.mutex);
  times.advance(monotonic_ms());
  return std::max({oldest_ms, times.longest_ms, times.previous_longest_ms});
}

}  // namespace capstan::lmdb_store
