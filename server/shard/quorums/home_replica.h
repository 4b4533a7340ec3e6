// Connects a home replica to the quorum state machines: it coordinates the commands that are evaluated here, answers
// other coordinators, and answers fallback nodes. Belongs to the shard's worker.
#pragma once

#include <deque>
#include <vector>

#include "quorum/quorums/coordinator.h"
#include "quorum/quorums/hint_sender.h"
#include "quorum/quorums/responder.h"
#include "quorum/quorums/retirement_poll.h"
#include "server/shard/quorums/loss_marker.h"
#include "server/shard/quorums/quorum_links.h"
#include "server/shard/quorums/strong_lag.h"
#include "server/shard/shard.h"

namespace capstan {

class HomeReplica final : private QuorumHost {
 public:
  // All references outlive the object.
  HomeReplica(Shard& shard, GroupMember& member, lmdb_store::Journal& journal, const QuorumLinks& links,
              const QuorumSettings& settings, LossMarker marker, uint64_t incarnation);

  QuorumCoordinator& coordinator() { return coordinator_; }
  bool recovering() const { return recovering_ || resumption_.has_value(); }
  // A state transfer has just ended, and EVENTUAL commands wait for the writes that were acknowledged meanwhile.
  bool holds_back_commands() const { return resumption_ && now_ms_ < resumption_->patience_ends_ms; }
  // Another data centre may have met LOCAL_QUORUM for a write that this node has forwarded while it did not serve.
  void note_write_in_its_place();
  StrongLag& strong_lag() { return strong_lag_; }
  // Whether even an assignment should read a quorum first.
  bool knows_that_it_lags();
  HintSender::Backlog backlog() const;
  RecordRun read(Dot first, uint64_t max_bytes);
  // A command waits for these records, which its session has seen on another node.
  void note_awaited(const Clock& clock) { awaited_.merge(clock); }

  // A malformed message fails the reader. Unknown kinds are ignored.
  void receive(NodeIndex from, std::string_view kind, WordReader& in);
  void link_changed(NodeIndex node);
  void nodes_changed(const PreferenceList& before);
  // Once per loop iteration, after the journal was written and new records were sent.
  void flush(int64_t now_ms);
  int64_t deadline_ms() const;
  // At shutdown, after the journal was synced.
  void close();

 private:
  struct UnsyncedReply {
    lmdb_store::Position position;
    NodeIndex to;
    ProbeReply reply;
  };

  // Another data centre may meet LOCAL_QUORUM in place of a replica that is in a state transfer, or that replays its
  // journal. So afterwards the replica asks the others what they have.
  struct Resumption {
    ReadTicket ticket;  // empty until the transfer ends
    int64_t patience_ends_ms = INT64_MAX;
  };

  ReplicaState state() const override;
  Clock applied() const override;
  bool covers_own_writes() const override;
  bool has_applied(const Clock& clock) const override { return member_.has_applied(clock); }
  Clock raft_tail(int64_t time_ms) const override;
  bool reaches_voters() const override;
  std::optional<uint64_t> digest(Database database, std::string_view key) override;
  bool prepare_acknowledgement() override;
  void catch_up_from(NodeIndex node) override;
  void send(NodeIndex node, const Probe& probe) override { links_.send(node, "probe", probe); }
  void send(NodeIndex node, ProbeReply reply) override;

  void receive_from_home(NodeIndex from, std::string_view kind, WordReader& in);
  HomePosition position_for(const Clock& offered) const;
  void report_unknown_logs();
  bool is_resuming() const { return resumption_ && resumption_->ticket; }
  void follow_transfer();
  void maintain_marker();
  bool synced_to(lmdb_store::Position position);

  Shard& shard_;
  GroupMember& member_;
  lmdb_store::Journal& journal_;
  const QuorumLinks& links_;
  const QuorumSettings& settings_;
  QuorumCoordinator coordinator_;
  QuorumResponder responder_;
  RetirementPoll retirement_;
  StrongLag strong_lag_{member_};
  std::vector<bool> fetching_;  // by node: a fetch is unanswered
  LossMarker marker_;
  bool recovering_;  // from lost writes
  std::optional<Resumption> resumption_;
  int64_t now_ms_ = 0;
  // Of the last write that was acknowledged here.
  int64_t acknowledged_ms_ = 0;
  lmdb_store::Position acknowledged_position_ = 0;
  lmdb_store::Position sync_requested_ = 0;
  std::deque<UnsyncedReply> unsynced_replies_;
  // In this interval, and in the one before it.
  Clock awaited_;
  Clock awaited_earlier_;
  int64_t next_report_ms_ = 0;
};

}  // namespace capstan
