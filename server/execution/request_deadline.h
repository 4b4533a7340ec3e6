// When a request's timeout ends (docs/model.md, "Timeouts"). All times are on the monotonic clock. A pure value.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

class RequestDeadline {
 public:
  static constexpr int64_t kGraceMs = 500;

  // Whether a request that has waited so long at its connection must not start any more.
  static bool is_too_late(int64_t waited_ms, int64_t timeout_ms) { return waited_ms - kGraceMs / 2 > timeout_ms; }

  RequestDeadline() = default;
  RequestDeadline(int64_t since_ms, int64_t timeout_ms) : since_ms_(since_ms), timeout_ms_(timeout_ms) {}

  bool has_started() const { return since_ms_ != 0; }
  int64_t since_ms() const { return since_ms_; }
  int64_t timeout_ms() const { return timeout_ms_; }
  int64_t end_ms() const { return since_ms_ + timeout_ms_ + grace_ms_; }
  // A client with a short timeout may resend an unanswered command, so a slow node must not delay its reply.
  bool is_short() const { return timeout_ms_ <= 3000; }

  void postpone(int64_t more_ms) { since_ms_ += more_ms; }
  void restart(int64_t now_ms) { *this = {now_ms, timeout_ms_}; }
  void expire(int64_t now_ms) { restart(std::min(since_ms_, now_ms - timeout_ms_ - 1)); }
  // A request that starts at the last moment gets time for its commit, or it would end as UNCERTAIN.
  void give_grace(int64_t now_ms) {
    grace_ms_ = std::max<int64_t>(now_ms - since_ms_ + std::min(timeout_ms_, kGraceMs) - timeout_ms_, 0);
  }
  void end_grace() { grace_ms_ = 0; }

 private:
  int64_t since_ms_ = 0;
  int64_t timeout_ms_ = 0;
  int64_t grace_ms_ = 0;
};

}  // namespace capstan
