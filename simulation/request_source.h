// Draws the requests of simulated clients. Each is built from the keys of chosen shards, so it is known without the
// Router what each shard has to evaluate, and how the shards' replies make the client's.
#pragma once

#include <map>

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

struct PlannedRequest {
  std::vector<CommandWords> commands;  // several are a transaction
  // What each shard has to evaluate. Empty: the request has to be refused with CROSSSLOT.
  std::map<ShardId, std::vector<CommandWords>> parts;
  std::vector<ShardId> key_shards;  // of MGET, MSET, DEL and EXISTS: the shard of each key

  // The reply to a split command whose parts have succeeded with these replies.
  std::string joined_reply(const std::map<ShardId, std::string>& replies) const;
};

class RequestSource {
 public:
  // `weak`: some STRONG commands use keys that also get weak writes. `random` outlives the source.
  RequestSource(Random& random, uint32_t shards, bool blocking, bool weak);

  // `number` makes set members unique. With several shards, some requests have keys of others than `shard`.
  PlannedRequest strong(const SimulatedCluster& cluster, ShardId shard, uint64_t number);
  // Writes that reply with an integer.
  std::vector<CommandWords> local(const SimulatedCluster& cluster, uint64_t number);

 private:
  std::vector<CommandWords> on_mixed_keys(uint64_t number);
  CommandWords local_command(uint64_t number);
  std::string local_name() { return "local-" + std::to_string(random_.below(3)); }
  PlannedRequest split_command(const SimulatedCluster& cluster, uint64_t number);
  PlannedRequest cross_slot_request(const SimulatedCluster& cluster, ShardId shard);

  Random& random_;
  const bool weak_;
  std::vector<CommandSource> sources_;  // by shard
};

}  // namespace capstan
