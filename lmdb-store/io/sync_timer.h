// Times the process's syncs, including those that have not returned. Any thread.
#pragma once

#include <cstdint>
#include <list>

namespace capstan::lmdb_store {

// It lives for the duration of one sync.
class SyncTimer {
 public:
  SyncTimer();
  SyncTimer(const SyncTimer&) = delete;
  ~SyncTimer();

  // The age of the oldest sync that is running; 0 if there is none.
  static int64_t running_ms();
  // The longest of those, and of the syncs that ended in the last 10 to 20 s.
  static int64_t slowest_ms();

 private:
  std::list<int64_t>::iterator started_ms_;
};

}  // namespace capstan::lmdb_store
