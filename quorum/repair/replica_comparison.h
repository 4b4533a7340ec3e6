// The leader's side of a comparison: agrees on a cut with the replicas, then finds the buckets in which their trees as
// of that cut differ from its own. It starts again without replicas that refuse or do not answer. No I/O.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "quorum/repair/repair_participant.h"

namespace capstan {

class ReplicaComparison {
 public:
  static constexpr int64_t kStepTimeoutMs = 3000;
  static constexpr unsigned kMaxAttempts = 5;
  enum class State : uint8_t { kRunning, kDone, kFailed };

  // `local` is this node's participant. Sends the first messages.
  ReplicaComparison(RepairHost& host, const RepairParticipant& local, uint64_t seed, int64_t now_ms);

  void receive(std::string_view node, const RepairMessage& message, int64_t now_ms);
  void tick(int64_t now_ms);
  void cancel() { finish(State::kFailed); }
  State state() const { return state_; }

  // Once done: the replicas that took part, and the leaves in which each differs from the leader. The leader comes
  // first, then the other voters.
  std::vector<std::string> nodes() const;
  std::vector<std::vector<MerkleLeaf>> differences() const;
  size_t skipped_keys() const { return contended_.size(); }

 private:
  using Kind = RepairMessage::Kind;
  struct Peer {
    std::string node;
    bool awaited = false;
    bool dropped = false;
    std::optional<MerkleDescent> descent = {};
  };

  void ask_all(RepairMessage message, Kind answer);
  void take_answer(Peer& peer, const RepairMessage& message);
  void query(Peer& peer);
  void advance(int64_t now_ms);
  void next_step();
  void start_attempt();
  void finish(State state);

  RepairHost& host_;
  const RepairParticipant& local_;
  Random random_;
  std::vector<Peer> peers_;  // this node first
  State state_ = State::kRunning;
  unsigned attempts_ = 0;
  uint64_t id_ = 0;
  Kind awaited_ = Kind::kClock;
  bool spoiled_ = false;  // the attempt is repeated after the current step
  int64_t deadline_ms_;
  Clock cut_;
  QualifiedKeys contended_;
};

}  // namespace capstan
