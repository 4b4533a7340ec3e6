// Takes shards to their targets: starts moves, ends their phases as the nodes report, and removes drained nodes. All
// progress is in the map, so any node can continue after a crash. No I/O.
#pragma once

#include <functional>

#include "base/bytes.h"
#include "cluster/map/cluster_map.h"

namespace capstan::cluster {

// How far a node has followed the map.
struct NodeProgress {
  Epoch epoch = 0;                     // that is in effect there
  bool drained = false;                // it is leaving, and has neither replicas nor hints
  std::map<ShardId, Epoch> completed;  // the phase_epoch of each moving shard whose phase it has completed
  std::map<ShardId, uint64_t> keys;    // in its replicas of moving shards
  TransferReport transfer = {};

  // Combines the progress of a node's workers.
  void merge(const NodeProgress& other);
  void encode(Encoder& out) const;
  static NodeProgress decode(Decoder& in);
  bool operator==(const NodeProgress&) const = default;
};

// Returns nullptr if the node is down.
using ProgressOf = std::function<const NodeProgress*(std::string_view node)>;

// The nodes that keep a shard from its next phase or move. Precondition: it is not at its target.
std::vector<std::string> awaited_nodes(const ClusterMap& map, ShardId id, const ProgressOf& progress_of);

// The nodes that have not completed the phase of the split or merge. Precondition: one is running.
std::vector<std::string> nodes_behind_transfer(const ClusterMap& map, const ProgressOf& progress_of);

// Edits a copy of the map that already has its new epoch. Returns false if there is nothing to do now.
bool advance_moves(ClusterMap& map, const ProgressOf& progress_of);

}  // namespace capstan::cluster
