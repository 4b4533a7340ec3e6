#include "tools/import/cut_over.h"

#include <algorithm>
#include <iostream>
#include <utility>

#include "base/clock.h"

namespace capstan::tools {

// A replica is also idle if it is cut off, and it reports a dead link as up until its repl-timeout has passed. Only the
// first primary of a chain sends PING, in order with its writes, so a new PING shows that they have arrived.
void cut_over(SourceFollower& follower, int timeout_s, bool is_fenced, const std::function<void()>& meanwhile) {
  constexpr int64_t kIdleMs = 500;
  constexpr int64_t kPingPeriodMs = 10'000;  // Redis' default repl-ping-replica-period
  const int64_t start_ms = monotonic_ms();
  const int64_t start_offset = follower.source_status().offset;
  for (bool announced = false;;) {
    const int64_t asked_ms = monotonic_ms();
    const SourceStatus status = follower.source_status();
    do {
      meanwhile();
      follower.step();
    } while (!follower.has_applied(status.offset));
    // Sentinel tells the old primary of a failover only after the clients have moved.
    if (!status.is_replica && status.has_lost_replicas) {
      if (asked_ms - start_ms < int64_t{timeout_s} * 1000) continue;
      throw std::runtime_error("a replica has left the source. If it has been promoted, the source lacks writes");
    }
    if (is_fenced) return;
    if (asked_ms < follower.last_write_ms() + kIdleMs) continue;
    if (!status.is_replica || (!status.link_is_down && follower.idle_ping_offset() > start_offset)) return;
    if (!std::exchange(announced, true)) std::cerr << "The source is a replica. Waiting to hear from its primary.\n";
    const int64_t patience_ms = int64_t{timeout_s} * 1000 + (status.link_is_down ? 0 : kPingPeriodMs);
    if (asked_ms - std::max(start_ms, follower.last_write_ms()) < patience_ms) continue;
    throw std::runtime_error(std::string("the source is a replica whose link to its primary is ") +
                             (status.link_is_down ? "down" : "silent") + ", so it may lack writes");
  }
}

}  // namespace capstan::tools
