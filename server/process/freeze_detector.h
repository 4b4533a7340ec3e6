// Notices that the whole process has stood still, as after SIGSTOP or in a paused container. A thread of its own polls
// regularly, so busy or hanging workers are no freeze. Nor is the time in which a thread has waited for a processor.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <thread>

namespace capstan {

class FreezeDetector {
 public:
  FreezeDetector();
  FreezeDetector(const FreezeDetector&) = delete;
  ~FreezeDetector();

  // Any thread. Returns when the latest freeze began, on coarse_ms(); 0 if there was none. The first call after a
  // freeze already reports it, whichever thread resumes first.
  int64_t poll();

 private:
  void note_running(int64_t now_ms);
  void run();

  std::atomic<int64_t> running_ms_;  // when some thread last polled
  std::atomic<int64_t> froze_ms_{0};
  std::mutex mutex_;
  std::condition_variable wake_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace capstan
