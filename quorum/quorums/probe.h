// The messages of quorum reads and writes, and the replica that the state machines on both sides act on.
//
// A coordinator numbers its rounds. One round serves all reads and writes of a loop iteration with one probe per
// replica. Records do not travel in probes: they spread through the writer logs and Raft.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "quorum/model/clock.h"
#include "quorum/quorums/preference_list.h"

namespace capstan {

using QuorumRound = uint64_t;  // from 1

enum class ReplicaState : uint8_t {
  kComplete,
  kRecovering,    // it may lack writes that were acknowledged by it or for it, so it counts in no read quorum
  kTransferring,  // it is receiving a state transfer and counts towards no quorum
};

struct Probe {
  uint64_t incarnation = 0;  // of the coordinator: round numbers begin again at each start
  QuorumRound round = 0;
  bool for_write = false;  // a write waits for the acknowledgement
  Clock applied;           // the replica acknowledges the round once it has applied this
  std::string keys;        // whose digests are wanted; per key: u8 database, bytes name

  void encode(Encoder& out) const;
  static Probe decode(Decoder& in);
};

struct ProbeReply {
  uint64_t incarnation = 0;
  QuorumRound round = 0;         // the replica made this reply after it had received that round
  QuorumRound acknowledged = 0;  // the newest round whose clock it has applied
  ReplicaState state = ReplicaState::kComplete;
  Clock applied;
  Clock raft_tail;                // QuorumHost::raft_tail(), for a time after it had received the round
  std::vector<uint64_t> digests;  // of the round's keys; empty if the clocks are equal or a key is not in memory

  void encode(Encoder& out) const;
  static ProbeReply decode(Decoder& in);
};

// The local replica and its links.
class QuorumHost {
 public:
  virtual ~QuorumHost() = default;

  virtual ReplicaState state() const = 0;
  // In kTransferring: whether applied() still covers the writes that this replica has coordinated.
  virtual bool covers_own_writes() const { return false; }
  virtual Clock applied() const = 0;
  virtual bool has_applied(const Clock& clock) const = 0;
  // The end of the Raft log, if it has unapplied entries that a leader may have acknowledged by that time. Otherwise
  // empty.
  virtual Clock raft_tail(int64_t time_ms) const = 0;
  // Whether a majority of the Raft voters may be reachable.
  virtual bool reaches_voters() const = 0;
  // Returns nullopt if the key is not in memory.
  virtual std::optional<uint64_t> digest(Database database, std::string_view key) = 0;
  // Called before the replica acknowledges a write. Returns false if it cannot do so now.
  virtual bool prepare_acknowledgement() = 0;
  // Asks a replica for the records that this one lacks.
  virtual void catch_up_from(NodeIndex node) = 0;
  virtual void send(NodeIndex node, const Probe& probe) = 0;
  virtual void send(NodeIndex node, ProbeReply reply) = 0;
};

// Decides when a replica that lags asks for records: not while they are probably in flight, then with backoff.
class CatchUpTimer {
 public:
  // Call regularly. Returns true when a request is due.
  bool due(bool lagging, int64_t now_ms);
  void reset() { *this = {}; }
  int64_t deadline_ms() const { return deadline_ms_; }

 private:
  int64_t deadline_ms_ = INT64_MAX;
  int64_t delay_ms_ = 2;
};

}  // namespace capstan
