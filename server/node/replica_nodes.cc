#include "server/node/replica_nodes.h"

#include <set>

#include "server/client/client_host.h"

namespace capstan {

std::vector<std::string> replica_nodes(ClientHost& owner, ShardId shard) {
  if (!owner.settings().cluster) return {"local"};
  if (owner.executor().shard(shard) == nullptr) return {owner.settings().cluster->me};
  std::set<std::string> nodes;
  const ShardStatus status = owner.executor().shards().status(*owner.executor().shard(shard));
  for (const ReplicaStatus& replica : status.replicas) nodes.insert(replica.node);
  if (nodes.empty()) return {owner.settings().cluster->me};  // which answers why it has no replica
  return {nodes.begin(), nodes.end()};
}

}  // namespace capstan
