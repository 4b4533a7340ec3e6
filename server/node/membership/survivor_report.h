// Tells a node that was started with --force-new-cluster (forced_failover.h) what this node holds. It asks by guest
// calls, because a cluster without a majority cannot agree on a protocol version.
//
//   survivor 1 <cluster id> <epoch>  →  <SurvivorReport>
//
// If the epoch is that of this node's map, its replicas stop evaluating weak commands for a while, and later reports
// have their positions. Epoch 0 stops nothing. Belongs to worker 0.
#pragma once

#include <span>

#include "cluster/map/cluster_map.h"
#include "consensus/types.h"
#include "quorum/model/clock.h"

namespace capstan {

class Node;
class Shard;

inline constexpr std::string_view kSurvivorMessage = "survivor";

struct ReplicaPosition {
  bool is_usable = false;  // it is not in a state transfer
  bool is_intact = false;  // it has no damaged keys
  consensus::Term last_term = 0;
  consensus::Index last = 0;
  consensus::Index commit = 0;
  Clock weak_writes = {};

  static ReplicaPosition of(Shard& shard);
};
using ReplicaPositions = std::map<ShardId, ReplicaPosition>;

struct SurvivorReport {
  std::string node;
  cluster::Epoch epoch = 0;
  bool is_forcing = false;  // it has the flag too, and has not finished
  std::vector<std::string> connected = {};
  ReplicaPositions positions = {};  // of all shards, or empty

  void encode(Encoder& out) const;
  static SurvivorReport decode(Decoder& in);
};

class SurvivorReporter {
 public:
  // After the last request, in case the asking node has stopped.
  static constexpr int64_t kPauseMs = 10'000;

  SurvivorReporter(Node& node, consensus::PeerId disk) : node_(node), disk_(disk) {}

  // Returns no words if the request is malformed or from another cluster.
  std::vector<std::string> answer(std::span<const std::string_view> request);
  // Precondition: the node has a map.
  SurvivorReport report(cluster::Epoch pause_in);
  void tick();

 private:
  // Pauses or resumes the replicas, as paused_in_ says, and reads their positions.
  void visit_replicas();

  Node& node_;
  const consensus::PeerId disk_;
  cluster::Epoch paused_in_ = 0;  // 0: not paused
  int64_t resume_ms_ = 0;
  int64_t next_visit_ms_ = 0;
  ReplicaPositions positions_;
};

}  // namespace capstan
