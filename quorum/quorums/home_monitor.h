// A fallback node's failure detector for home replicas that are connected but frozen. It counts unanswered pings rather
// than time, so a stall of this node itself accuses nobody. No I/O.
#pragma once

#include <vector>

#include "quorum/quorums/preference_list.h"

namespace capstan {

class HomeMonitor {
 public:
  static constexpr int64_t kPingIntervalMs = 500;

  explicit HomeMonitor(const PreferenceList& nodes) : nodes_(nodes), unanswered_(nodes.homes()) {}

  void flush(int64_t now_ms, absl::FunctionRef<void(NodeIndex)> ping) {
    if (now_ms < next_ping_ms_) return;
    next_ping_ms_ = now_ms + kPingIntervalMs;
    for (NodeIndex node = 0; node < nodes_.homes(); ++node) {
      if (!nodes_.connected(node)) continue;
      ++unanswered_[node];
      ping(node);
    }
  }
  // The replica has answered or connected.
  void heard(NodeIndex node) { unanswered_[node] = 0; }
  void nodes_changed() { unanswered_.assign(nodes_.homes(), 0); }

  // For a second: commands should go to another replica.
  bool silent(NodeIndex node) const { return unanswered_[node] > 2; }
  // Every replica is disconnected, or has been silent for three seconds.
  bool all_unreachable() const {
    for (NodeIndex node = 0; node < nodes_.homes(); ++node) {
      if (!nodes_.down(node) && unanswered_[node] <= 6) return false;
    }
    return true;
  }

 private:
  const PreferenceList& nodes_;
  std::vector<uint32_t> unanswered_;  // by node
  int64_t next_ping_ms_ = INT64_MIN;
};

}  // namespace capstan
