#include "lmdb-store/io/paced_work.h"

#include <algorithm>
#include <chrono>
#include <thread>

#include "base/clock.h"
#include "lmdb-store/io/disk_pacer.h"

namespace capstan::lmdb_store {

bool PacedWork::spend(uint64_t cost) const {
  constexpr int64_t kPollNs = 20'000'000;
  if (cost == 0) return false;
  const int64_t start_ns = pacer->reserve(cost, is_urgent(), monotonic_ns());
  for (bool has_waited = false;; has_waited = true) {
    const int64_t left_ns = start_ns - monotonic_ns();
    if (left_ns <= 0 || is_urgent() || is_cancelled()) return has_waited;
    std::this_thread::sleep_for(std::chrono::nanoseconds(std::min(left_ns, kPollNs)));
  }
}

uint64_t PacedWork::burst() const { return pacer->burst(is_urgent(), monotonic_ns()); }

}  // namespace capstan::lmdb_store
