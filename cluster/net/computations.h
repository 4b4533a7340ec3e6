// The latest long computation of each node, this one included (loop_monitor.h). Any thread.
#pragma once

#include <absl/functional/function_ref.h>

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

namespace capstan::cluster {

class Computations {
 public:
  using NodeFilter = absl::FunctionRef<bool(std::string_view node)>;
  // On the monotonic clock.
  struct Period {
    int64_t start_ms = 0;
    int64_t end_ms = 0;
  };

  // A node reports a computation once it has lasted `long_ms`.
  explicit Computations(int64_t long_ms) : long_ms_(long_ms) {}

  void note_report(const std::string& node, int64_t now_ms) {
    const std::lock_guard lock(mutex_);
    Period& period = by_node_[node];
    if (now_ms - long_ms_ > period.end_ms) period.start_ms = now_ms - long_ms_;
    last_ms_ = period.end_ms = now_ms;
  }
  // Returns the computations of these nodes that were reported at that time or later.
  std::vector<Period> since(int64_t since_ms, NodeFilter is_wanted) const {
    std::vector<Period> found;
    if (last_ms_ < since_ms) return found;
    const std::lock_guard lock(mutex_);
    for (const auto& [node, period] : by_node_) {
      if (period.end_ms >= since_ms && is_wanted(node)) found.push_back(period);
    }
    return found;
  }

 private:
  const int64_t long_ms_;
  std::atomic<int64_t> last_ms_{0};
  mutable std::mutex mutex_;
  std::map<std::string, Period> by_node_;
};

}  // namespace capstan::cluster
