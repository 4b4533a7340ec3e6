#include "server/process/freeze_detector.h"

#include <fstream>
#include <optional>
#include <utility>

#include "base/clock.h"
#include "server/process/log.h"

namespace capstan {
namespace {

constexpr int64_t kFreezePollMs = 100;
constexpr int64_t kShortestFreezeMs = 500;

struct ThreadPoll {
  int64_t at_ms = 0;
  int64_t run_queue_ms = 0;
};
thread_local ThreadPoll last_thread_poll;

// Returns how long the calling thread has waited for a processor since its start, if the kernel says.
std::optional<int64_t> run_queue_wait_ms() {
  std::ifstream file("/proc/thread-self/schedstat");
  int64_t running_ns = 0;
  int64_t waiting_ns = 0;
  if (!(file >> running_ns >> waiting_ns)) return std::nullopt;
  return waiting_ns / 1'000'000;
}

}  // namespace

FreezeDetector::FreezeDetector() : running_ms_(coarse_ms()), thread_([this] { run(); }) {}

FreezeDetector::~FreezeDetector() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  thread_.join();
}

int64_t FreezeDetector::poll() {
  if (const int64_t now_ms = coarse_ms(); now_ms - last_thread_poll.at_ms >= kFreezePollMs) note_running(now_ms);
  return froze_ms_;
}

// A freeze is published before running_ms_ hides it from the other threads.
void FreezeDetector::note_running(int64_t now_ms) {
  const int64_t waited_ms = run_queue_wait_ms().value_or(last_thread_poll.run_queue_ms);
  const int64_t starved_ms = waited_ms - std::exchange(last_thread_poll, {now_ms, waited_ms}).run_queue_ms;
  int64_t before_ms = running_ms_;
  if (now_ms - before_ms - starved_ms >= kShortestFreezeMs && froze_ms_.exchange(before_ms) != before_ms) {
    log_warning("this process was frozen for " + std::to_string(now_ms - before_ms) +
                " ms; it drops the unstarted commands of clients that have left meanwhile");
  }
  while (before_ms < now_ms && !running_ms_.compare_exchange_weak(before_ms, now_ms)) {
  }
}

void FreezeDetector::run() {
  std::unique_lock lock(mutex_);
  while (!wake_.wait_for(lock, std::chrono::milliseconds(kFreezePollMs), [this] { return stopping_; }))
    note_running(coarse_ms());
}

}  // namespace capstan
