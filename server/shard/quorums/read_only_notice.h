// Tells the nodes without a replica whether a shard is read-only, as a standby or during a restore, so that they refuse
// blind writes. Every node keeps the answer in a marker file, because it may restart during a partition.
// Belongs to the shard's worker.
#pragma once

#include "server/shard/quorums/loss_marker.h"
#include "server/shard/quorums/quorum_links.h"

namespace capstan {

class Shard;

class ReadOnlyNotice {
 public:
  static constexpr std::string_view kMessageKind = "read-only";

  // The references outlive the object.
  ReadOnlyNotice(Shard& shard, const QuorumLinks& links, MarkerFile marker)
      : shard_(shard), links_(links), marker_(std::move(marker)), read_only_(marker_.is_set()) {}

  bool read_only() const { return read_only_; }

  // On a home replica. Once per loop iteration: announces a change of the shard's role at once.
  void follow_replica();
  // On a home replica. Repeats the notice, in answer to a ping.
  void send(NodeIndex node) const;
  // On a fallback node.
  void receive(WordReader& in);

 private:
  void set(bool read_only);

  Shard& shard_;
  const QuorumLinks& links_;
  MarkerFile marker_;
  bool read_only_;
  std::optional<uint64_t> role_version_;  // of the replica's last role; nullopt: the replica is not complete
  uint64_t heard_index_ = 0;              // notices from replicas that have applied less are outdated
};

}  // namespace capstan
