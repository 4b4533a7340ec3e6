// The coordinator's side of quorum reads and writes (probe.h). The coordinator is the home replica that evaluates the
// command. No I/O.
//
// A write is evaluated first. It is acknowledged by each replica that has applied all that the coordinator then had.
//
// A read is evaluated last, on the coordinator's own state, once that state includes the state of R replicas: for each
// of them either the digests of the keys are equal, or the coordinator has applied that replica's clock. Otherwise the
// coordinator fetches the records that it lacks. So differing states are joined by applying records, no key is ever
// shipped, and a later write at this replica supersedes what the read returned.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "quorum/quorums/probe.h"

namespace capstan {

struct QuorumStatus {
  enum class State : uint8_t { kMet, kWaiting, kUnreachable };
  State state = State::kWaiting;
  QuorumTally tally;
};

// A read's place in a round. Dropping it cancels the read.
class ReadTicket {
 public:
  explicit operator bool() const { return round_ != nullptr; }
  // The read has found differing digests.
  bool repaired() const { return repaired_; }

 private:
  friend class QuorumCoordinator;
  struct Round {
    QuorumRound number = 0;
    int64_t sent_ms = 0;
    std::string keys;
    uint32_t key_count = 0;
    Clock own_raft_tail;
    std::vector<std::optional<ProbeReply>> replies;  // by node
  };

  std::shared_ptr<Round> round_;
  uint32_t first_key_ = 0;
  uint32_t key_count_ = 0;  // 0: only clocks are compared
  size_t key_offset_ = 0;   // in Round::keys
  bool repaired_ = false;
};

class QuorumCoordinator {
 public:
  // A connected node that leaves a message unanswered for this long is replaced by a fallback node.
  static constexpr int64_t kSilenceMs = 1000;
  struct Key {
    Database database;
    std::string_view name;
  };

  // `incarnation` differs at every start.
  QuorumCoordinator(const PreferenceList& nodes, QuorumHost& host, uint64_t incarnation)
      : nodes_(nodes), host_(host), incarnation_(incarnation), replicas_(nodes.homes()) {}

  // --- writes
  // Returns the round that covers everything applied so far.
  QuorumRound begin_write();
  bool acknowledged(NodeIndex node, QuorumRound round) const { return replicas_[node].acknowledged >= round; }
  // The replica may still acknowledge a write; and it is also expected to do so soon.
  bool reachable(NodeIndex node) const;
  bool responsive(NodeIndex node) const { return reachable(node) && !silent(node) && !nodes_.failed(node); }
  ReplicaState reported_state(NodeIndex node) const { return replicas_[node].state; }
  QuorumRound last_round() const { return round_; }

  // --- reads
  // Without keys the read may look at the whole shard.
  ReadTicket begin_read(std::span<const Key> keys);
  // After kMet the read must be evaluated before another record is applied: a key that is absent on both sides may be
  // one whose creation and deletion are both still to arrive here.
  QuorumStatus check_read(ReadTicket& ticket, const Quorum& quorum);
  // False if too few replicas are responsive and complete, so that the read would wait for a repair of the cluster.
  bool expects_answers(const ReadTicket& ticket, const Quorum& quorum) const;
  // Whether the last read that has ended also serves a read of any key that arrived at that time.
  bool has_read_after(int64_t time_ms, const Quorum& quorum);
  // Whether this replica has every write that a majority had acknowledged by then. If not, it starts to find out.
  bool fresh_since(int64_t time_ms);
  // Renews that knowledge once a second, so that it exists when the other replicas become unreachable. Unlike
  // fresh_since(), it makes no replica fetch records. Call it before flush().
  void track_freshness(int64_t now_ms);
  // Reads that found differing digests.
  uint64_t read_repairs() const { return read_repairs_; }

  // --- recovery
  // Whether a recovering replica again has every write that it may have acknowledged in a quorum of that size.
  bool has_recovered(uint32_t write_quorum);
  // Whether this replica has applied what every responsive replica had when it answered the read, and there is one.
  bool includes_responsive_replicas(const ReadTicket& ticket) const;

  void receive(NodeIndex from, const ProbeReply& reply);
  void link_changed(NodeIndex node);
  // The preference list was replaced. Open reads and writes are answered anew by the next round.
  void nodes_changed();
  // Sends the next round. Call it once per loop iteration, after the journal was written.
  void flush(int64_t now_ms);
  int64_t deadline_ms() const;

 private:
  using ReadRound = ReadTicket::Round;
  struct Replica {
    QuorumRound sent = 0;
    QuorumRound answered = 0;
    QuorumRound acknowledged = 0;
    int64_t sent_ms = 0;
    int64_t waiting_since_ms = 0;  // for a reply, while answered < sent
    ReplicaState state = ReplicaState::kComplete;
    CatchUpTimer catch_up;
  };

  bool silent(NodeIndex node) const;
  bool includes_state_of(const ProbeReply& reply, ReadTicket& ticket);
  bool digests_match(const ProbeReply& reply, const ReadTicket& ticket);
  QuorumStatus check_round(ReadTicket& ticket, const Quorum& quorum, bool needs_raft_tail);
  bool must_see_strong_writes(const Quorum& quorum, const QuorumTally& tally) const;
  bool awaits_raft_tail(const ReadRound& round, NodeIndex node) const;
  bool has_raft_tail(const ReadRound& round) const;
  bool needs_another_probe(NodeIndex node) const;
  bool is_background(const std::shared_ptr<ReadRound>& round) const;
  bool lags_behind(NodeIndex node) const;
  void close_ended_reads();
  void send_round();
  void check_freshness();

  const PreferenceList& nodes_;
  QuorumHost& host_;
  const uint64_t incarnation_;
  std::vector<Replica> replicas_;  // by node, this one included
  int64_t now_ms_ = 0;
  QuorumRound round_ = 0;  // the last one sent
  QuorumRound last_write_round_ = 0;
  std::shared_ptr<ReadRound> next_reads_;
  std::vector<std::shared_ptr<ReadRound>> open_reads_;  // oldest first
  ReadTicket last_read_;                                // of the newest round that has ended; it names no keys
  ReadTicket freshness_;
  bool freshness_is_awaited_ = false;
  int64_t fresh_at_ms_ = INT64_MIN;
  ReadTicket recovery_;
  uint64_t read_repairs_ = 0;
};

}  // namespace capstan
