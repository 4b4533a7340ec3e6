// A home replica's side of quorum reads and writes (probe.h). It answers each probe with its clock and digests, and
// acknowledges the round once it has applied all that the coordinator had. If it lags, it asks the coordinator for the
// missing records: this is read repair of a stale replica. No I/O.
//
// A reply with a Raft tail may hold up a read. So the replica answers that round again once it knows that the rest of
// the tail was not acknowledged then.
#pragma once

#include <deque>
#include <vector>

#include "quorum/quorums/probe.h"

namespace capstan {

class QuorumResponder {
 public:
  QuorumResponder(const PreferenceList& nodes, QuorumHost& host) : host_(host), coordinators_(nodes.homes()) {}

  void receive(NodeIndex from, Probe probe);
  void link_changed(NodeIndex node) { coordinators_[node] = {}; }
  // Coordinators that are still home replicas keep their probes.
  void nodes_changed(const PreferenceList& before, const PreferenceList& now) {
    std::vector<Coordinator> kept(now.homes());
    for (NodeIndex node = 0; node < now.homes(); ++node) {
      const std::optional<NodeIndex> old = before.find(now.name(node));
      if (old && before.is_home(*old)) kept[node] = std::move(coordinators_[*old]);
    }
    coordinators_ = std::move(kept);
  }
  // Sends the replies. Call it once per loop iteration, after the journal was written.
  void flush(int64_t now_ms);
  int64_t deadline_ms() const;

 private:
  struct Unacknowledged {
    QuorumRound round;
    bool for_write;
    Clock clock;
  };
  struct Coordinator {
    uint64_t incarnation = 0;
    QuorumRound received = 0;
    QuorumRound acknowledged = 0;
    std::vector<Probe> unanswered;
    std::deque<Unacknowledged> unacknowledged;
    CatchUpTimer catch_up;
    // Rounds that were answered with a Raft tail; 0: none.
    QuorumRound watched_tail = 0;
    QuorumRound newer_tail = 0;
    int64_t watched_since_ms = 0;
  };

  void answer(NodeIndex node, int64_t now_ms);
  void withdraw_raft_tail(NodeIndex node, int64_t now_ms);
  bool acknowledge(Coordinator& coordinator);
  ProbeReply make_reply(const Coordinator& coordinator, QuorumRound round, int64_t time_ms) const;
  std::vector<uint64_t> digests_of(std::string_view keys);

  QuorumHost& host_;
  std::vector<Coordinator> coordinators_;  // by node
};

}  // namespace capstan
