// Delays a shutdown until the other nodes have the answers to all their calls. An unanswered write would end as
// UNCERTAIN. A replica asks the nodes without one, which forward weak commands. A leader asks every node after its
// handover:
//
//   barrier 1 <shard> ask
//   barrier 1 <shard> clear    the sender no longer takes the asker for the leader, and awaits no answer from it
//   barrier 1 <shard> busy     ask again
//
// Belongs to the worker.
#pragma once

#include <optional>
#include <set>
#include <utility>

#include "server/execution/forwarding/forwarder.h"

namespace capstan {

inline constexpr std::string_view kBarrierMessage = "barrier";

class ShutdownBarrier {
 public:
  // The references outlive the object.
  ShutdownBarrier(const ExecutorHost& host, const ShardSet& shards, Forwarder& forwarder)
      : host_(host), shards_(shards), forwarder_(forwarder) {}

  // Call it in every loop iteration of a shutdown. Returns true once this node leads nothing and all nodes are clear.
  bool advance();
  // After advance(): whether the shutdown should go on anyway. That takes a second, and longer on slow disks.
  bool has_timed_out() const;
  void receive(unsigned node, ShardId shard, std::string_view kind);

 private:
  void ask_all_but(const std::vector<unsigned>& spared, const Shard& shard);
  void send(unsigned node, ShardId shard, std::string_view kind) const;

  const ExecutorHost& host_;
  const ShardSet& shards_;
  Forwarder& forwarder_;
  std::optional<int64_t> began_ms_;
  int64_t sync_ms_ = 0;  // the longest sync of this worker, or wait of one handover for the replicas' syncs
  std::set<ShardId> led_;
  std::set<std::pair<unsigned, ShardId>> asked_;
};

}  // namespace capstan
