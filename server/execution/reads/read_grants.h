// The leader's side of STRONG reads at followers: it answers their requests for a read index once its leadership is
// confirmed (docs/internals/model.md, "Reads at followers"). Belongs to the worker.
#pragma once

#include <vector>

#include "server/execution/reads/read_index_messages.h"
#include "server/execution/shard_set.h"

namespace capstan {

class SlotGate;

class ReadGrants {
 public:
  // The references outlive the object.
  ReadGrants(const ExecutorHost& host, const ShardSet& shards, const SlotGate& gate)
      : host_(host), shards_(shards), gate_(gate) {}

  void on_request(unsigned node, Shard& shard, uint64_t round);
  // Call it after the Raft groups have advanced.
  void release() {
    if (!held_.empty()) [[unlikely]]
      release_held();
  }

 private:
  struct Answer {
    unsigned node;
    ShardId shard;
    consensus::ReadPoint point;
    ReadIndexMessage message;
  };

  bool may_grant(Shard& shard) const;
  bool try_send(Answer& answer);
  void release_held();

  const ExecutorHost& host_;
  const ShardSet& shards_;
  const SlotGate& gate_;
  std::vector<Answer> held_;
};

}  // namespace capstan
