// Turns SIGINT and SIGTERM into a request to stop or to cut over. A stop throws an exception, so that destructors
// remove partial files and subscriptions.
#pragma once

#include <atomic>
#include <chrono>
#include <csignal>
#include <stdexcept>
#include <thread>

namespace capstan::backup {

struct Interrupted : std::runtime_error {
  Interrupted() : runtime_error("interrupted") {}
};

inline std::atomic<bool> stop_requested = false;
inline std::atomic<bool> cut_over_requested = false;

// Which second signal ends the process at once: only a repeat of the first, or either of the two.
enum class SecondSignal { kSame, kEither };

// `fences`: the request fences the source. A reboot must not do that, so SIGTERM then ends the process.
template <std::atomic<bool>& requested = stop_requested, SecondSignal second = SecondSignal::kSame>
void catch_stop_signals(bool fences = false) {
  const auto handler = +[](int received) {
    requested = true;
    for (const int number : {SIGINT, SIGTERM})
      if (number == received || second == SecondSignal::kEither) std::signal(number, SIG_DFL);
  };
  std::signal(SIGINT, handler);
  std::signal(SIGTERM, fences ? SIG_DFL : handler);
}

inline void throw_if_interrupted() {
  if (stop_requested) throw Interrupted();
}

inline void interruptible_sleep(std::chrono::microseconds duration) {
  constexpr std::chrono::microseconds kStep(50'000);
  for (; duration.count() > 0 && !stop_requested; duration -= kStep)
    std::this_thread::sleep_for(std::min(duration, kStep));
  throw_if_interrupted();
}

}  // namespace capstan::backup
