// Turns signals into a request to stop or to cut over. A stop throws an exception, so that destructors remove partial
// files and subscriptions.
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

// A repeat of the signal ends the process at once.
template <std::atomic<bool>& requested>
void note_signal(int received) {
  requested = true;
  std::signal(received, SIG_DFL);
}

inline void catch_stop_signals() {
  for (const int number : {SIGINT, SIGTERM}) std::signal(number, note_signal<stop_requested>);
  // A lost terminal is a request to stop too, except under nohup. The shell and the kernel may both send the signal.
  if (std::signal(SIGHUP, SIG_IGN) != SIG_IGN) std::signal(SIGHUP, [](int) { stop_requested = true; });
}

// SIGTERM only ends the process, because a reboot sends it while the source may still take writes.
inline void catch_cut_over_signal() { std::signal(SIGINT, note_signal<cut_over_requested>); }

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
