// Tells the nodes without a replica what they must know for blind writes: whether the shard is read-only, as a standby
// or during a restore, and its DatabaseMap. They keep both in files, because they may restart during a partition.
// Belongs to the shard's worker.
#pragma once

#include "server/shard/quorums/database_map_file.h"
#include "server/shard/quorums/loss_marker.h"
#include "server/shard/quorums/quorum_links.h"

namespace capstan {

class Shard;

class FallbackNotice {
 public:
  static constexpr std::string_view kMessageKind = "notice";

  // The references outlive the object.
  FallbackNotice(Shard& shard, const QuorumLinks& links, MarkerFile marker)
      : shard_(shard),
        links_(links),
        marker_(std::move(marker)),
        map_file_(marker_.files(), marker_.directory()),
        read_only_(marker_.is_set()),
        databases_(map_file_.stored()) {}

  // Both as this node last heard.
  bool read_only() const { return read_only_; }
  // nullopt: it has not heard yet, or not since expect_swap().
  std::optional<DatabaseMap> databases() const { return databases_; }

  // On a home replica. Once per loop iteration: announces a change at once.
  void follow_replica();
  // On a home replica. Repeats the notice, in answer to a ping.
  void send(NodeIndex node) const;

  // --- on a fallback node
  void receive(WordReader& in);
  // Once per loop iteration: asks the home replicas while the map is unknown.
  void ask_if_unknown(int64_t now_ms);
  // A client of this node may have swapped databases with the Raft entry at `index`.
  void expect_swap(uint64_t index);

 private:
  struct ReplicaVersion {
    uint64_t role = 0;
    std::optional<DatabaseMap> databases;
    bool operator==(const ReplicaVersion&) const = default;
  };

  ReplicaVersion replica_version() const;
  void set_read_only(bool read_only);

  Shard& shard_;
  const QuorumLinks& links_;
  MarkerFile marker_;
  DatabaseMapFile map_file_;
  bool read_only_;
  std::optional<DatabaseMap> databases_;
  std::optional<ReplicaVersion> followed_;  // nullopt: the replica is not complete
  uint64_t heard_index_ = 0;                // notices from replicas that have applied less are outdated
  int64_t next_question_ms_ = 0;
};

}  // namespace capstan
