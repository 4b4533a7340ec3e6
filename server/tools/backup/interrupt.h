// Turns SIGINT and SIGTERM into an exception, so that destructors remove partial files and subscriptions.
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

// A second signal ends the process at once.
inline void catch_stop_signals() {
  struct sigaction action = {};
  action.sa_handler = [](int) { stop_requested = true; };
  action.sa_flags = static_cast<int>(SA_RESETHAND | SA_RESTART);
  for (const int number : {SIGINT, SIGTERM}) sigaction(number, &action, nullptr);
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
