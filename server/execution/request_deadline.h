// When a request's timeout ends (docs/internals/model.md, "Timeouts"). All times are on the monotonic clock. A pure
// value.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

struct RequestDeadline {
  static constexpr int64_t kGraceMs = 500;

  int64_t started_ms = 0;  // when the request reached an executor; 0: it has not
  int64_t timeout_ms = 0;
  int64_t since_ms = started_ms;  // the timeout counts from then
  int64_t grace_end_ms = 0;

  int64_t end_ms() const { return std::max(since_ms + timeout_ms, grace_end_ms); }
  // A client with a short timeout may resend an unanswered command, so a slow node must not delay its reply.
  bool is_short() const { return timeout_ms <= 3000; }
  // A request that starts at the last moment gets time for its commit, or it would end as UNCERTAIN.
  void give_grace(int64_t now_ms) { grace_end_ms = now_ms + std::min(timeout_ms, kGraceMs); }
};

}  // namespace capstan
