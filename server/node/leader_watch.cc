#include "server/node/leader_watch.h"

#include <utility>

#include "server/node/node.h"
#include "server/replication/words.h"

namespace capstan {

LeaderWatch::LeaderWatch(Worker& worker) : worker_(worker), routes_(worker.settings().shards) {
  worker.host().redirector().set_addresses([&worker](std::string_view node, bool tls) {
    const std::optional<ClientAddress> address = client_address(worker, node, tls);
    return address ? address->host + ":" + std::to_string(address->port_for_cluster_clients()) : std::string();
  });
}

void LeaderWatch::poll() {
  const ShardSet& shards = worker_.executor().shards();
  for (const auto& shard : shards) {
    const ShardId id = shard->id();
    const std::string_view leader = shards.current_leader(id);
    const bool has_replica = shard->member() != nullptr;
    if (leader == routes_[id].leader && has_replica == routes_[id].has_replica) continue;
    routes_[id] = {std::string(leader), shards.leads(id), has_replica};
    for (unsigned i = 0; i < worker_.node().workers(); ++i) {
      worker_.post(i, [id, route = routes_[id]](Worker& each) { each.host().redirector().set_route(id, route); });
    }
    if (id != kSentinelShard || leader.empty() || leader == master_node_) continue;
    for (const bool tls : {false, true}) note_master(leader, tls);
    master_node_ = leader;
  }
}

void LeaderWatch::note_master(std::string_view node, bool tls) {
  const std::optional<ClientAddress> now = client_address(worker_, node, tls);
  if (!now) return;
  std::optional<ClientAddress> before = std::exchange(tls ? tls_master_ : master_, now);
  // The old master may have announced its ports after it was elected.
  if (auto announced = client_address(worker_, master_node_, tls)) before = std::move(announced);
  const auto text = [](const ClientAddress& address) {
    return " " + address.host + " " + std::to_string(address.port);
  };
  if (!before || text(*before) == text(*now)) return;
  const std::string message = worker_.settings().master_name() + text(*before) + text(*now);
  worker_.pubsub().publish({.channel = "+switch-master", .message = message, .sentinel_event = true, .for_tls = tls},
                           [](size_t) {});
}

Result<> LeaderWatch::fail_over_to(std::string_view node) {
  ShardSet& shards = worker_.executor().shards();
  const Settings& settings = worker_.settings();
  if (node == settings.cluster->me) {
    shards.keep_leadership(kSentinelShard, worker_.monotonic_now_ms() + settings.sentinel.failover_timeout_ms);
  } else if (resp::OutputBuffer* const out = shards.to_node(node);
             out != nullptr && shards[kSentinelShard].protocol_version() >= kQuorumProtocol) {
    MessageWriter message(*out);
    message.word(kFailoverMessage);
    message.word("1");
    return {};
  }
  return worker_.transfer(kSentinelShard, node);
}

}  // namespace capstan
