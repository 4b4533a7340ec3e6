#include "server/node/sentinel/leader_watch.h"

#include "server/client/pubsub/pubsub.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/sentinel/node_id.h"
#include "server/node/worker/worker.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

constexpr int64_t kSentinelEventsIntervalMs = 250;  // a change of the leader is published at once

SentinelEvents::View view_for_sentinel_events(Worker& worker, bool tls) {
  const Settings& settings = worker.settings();
  const ShardSet& shards = worker.executor().shards();
  const ShardStatus status = shards.status(shards[kSentinelShard]);
  SentinelEvents::View view{.master_name = settings.master_name(),
                            .members = {},
                            .leader = std::string(shards.current_leader(kSentinelShard)),
                            .term = status.term,
                            .quorum = settings.sentinel.quorum,
                            .patience_ms = settings.election_timeout_ms};
  for (const cluster::Node& node : settings.cluster->all) {
    const std::optional<ClientAddress> address = client_address(worker, node.name, tls);
    if (node.removed || !address) continue;
    view.members[node.name] = {.id = node_id(settings.cluster->cluster_name, node.name),
                               .address = *address,
                               .self = node.name == settings.cluster->me,
                               .reachable = is_reachable(worker, node.name)};
  }
  for (const ReplicaStatus& replica : status.replicas) {
    const auto member = view.members.find(replica.node);
    if (member == view.members.end()) continue;
    member->second.replica = true;
    member->second.voter |= replica.voter;
  }
  return view;
}

}  // namespace

LeaderWatch::LeaderWatch(Worker& worker) : worker_(worker) {
  worker.host().redirector().set_addresses([&worker](std::string_view node, bool tls) {
    const std::optional<ClientAddress> address = client_address(worker, node, tls);
    return address ? address->host + ":" + std::to_string(address->port_for_cluster_clients()) : std::string();
  });
}

void LeaderWatch::poll() {
  const ShardSet& shards = worker_.executor().shards();
  shards.for_each_awake([&](Shard& shard) {
    const ShardId id = shard.id();
    const std::string_view leader = shards.current_leader(id);
    if (routes_.size() <= id) routes_.resize(id + 1);
    const bool has_replica = shard.replica().exists();
    if (leader == routes_[id].leader && has_replica == routes_[id].has_replica) return;
    routes_[id] = {std::string(leader), shards.leads(id), has_replica};
    for (unsigned i = 0; i < worker_.node().workers(); ++i) {
      worker_.post(i, [id, route = routes_[id]](Worker& each) { each.host().redirector().set_route(id, route); });
    }
    if (id == kSentinelShard) next_events_ms_ = 0;
  });
  if (worker_.index() != 0) return;
  roles_.poll();
  if (worker_.monotonic_now_ms() < next_events_ms_) return;
  next_events_ms_ = worker_.monotonic_now_ms() + kSentinelEventsIntervalMs;
  publish_sentinel_events(false);
  if (worker_.settings().has_tls_port()) publish_sentinel_events(true);
}

void LeaderWatch::publish_sentinel_events(bool tls) {
  SentinelEvents& events = tls ? tls_events_ : events_;
  for (const auto& [channel, message] :
       events.update(view_for_sentinel_events(worker_, tls), worker_.monotonic_now_ms())) {
    const Publication event{.channel = channel, .message = message, .sentinel_event = true, .for_tls = tls};
    worker_.pubsub().publish({&event, 1}, PubSub::Reach::kNode);
  }
}

Result<> LeaderWatch::fail_over_to(std::string_view node) {
  ShardSet& shards = worker_.executor().shards();
  const Settings& settings = worker_.settings();
  if (node == settings.cluster->me) {
    shards.keep_leadership(kSentinelShard, worker_.monotonic_now_ms() + settings.sentinel.failover_timeout_ms);
  } else if (send_fields(shards.to_node(node), kFailoverMessage, "1")) {
    return {};
  }
  return worker_.transfer(kSentinelShard, node);
}

}  // namespace capstan
