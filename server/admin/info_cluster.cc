// INFO about replication. Redis' figures about a backlog stay empty, there is none: what followers lack is in the
// groups' logs (# Raft).
#include <algorithm>
#include <optional>

#include "server/admin/info_sections.h"
#include "server/node/node.h"

namespace capstan {
namespace {

// As much as heartbeats tell: a leader that is known was heard within the last election timeout.
void write_master(InfoText& text, const Replication& replication) {
  const bool up = replication.master != nullptr;
  text.field("master_host", up ? std::string_view(replication.master->address.host) : "");
  text.field("master_port", up ? replication.master->address.port : 0);
  text.field("master_link_status", up ? "up" : "down");
  text.field("master_last_io_seconds_ago", up ? 0 : -1);
  text.field("master_sync_in_progress", replication.rebuilding ? 1 : 0);
  text.field("slave_read_repl_offset", replication.offset);
  text.field("slave_repl_offset", replication.offset);
  if (!up) text.field("master_link_down_since_seconds", -1);
  text.field("slave_read_only", 0);  // it takes writes, too, and forwards them
  text.field("replica_announced", 1);
}

// Those that answer have done so within the last election timeout, which is less than a second.
void write_followers(InfoText& text, const Replication& replication) {
  text.field("connected_slaves", replication.followers.size());
  for (size_t i = 0; i < replication.followers.size(); ++i) {
    const Replication::Follower& follower = replication.followers[i];
    text.field("slave" + std::to_string(i), "ip=" + follower.member->address.host +
                                                ",port=" + std::to_string(follower.member->address.port) +
                                                ",state=" + (follower.rebuilding ? "send_bulk" : "online") +
                                                ",offset=" + std::to_string(follower.offset) + ",lag=0");
  }
}

// Of the shards that this node holds, the one with the fewest good replicas counts.
void write_min_replicas(InfoText& text, const InfoContext& context) {
  if (!context.report.settings->min_replicas.enabled()) return;
  std::optional<uint64_t> fewest;
  uint64_t unconfirmed = 0;
  for (const ShardReport& shard : context.report.shards) {
    if (!context.report.topology.slot_table().contains(shard.id)) continue;
    unconfirmed += shard.stats.min_replicas_unconfirmed;
    if (shard.has_replica) fewest = std::min(fewest.value_or(UINT64_MAX), shard.stats.good_replicas);
  }
  text.field("min_slaves_good_slaves", fewest.value_or(0));
  text.field("min_replicas_unconfirmed_shards", unconfirmed);
}

std::string_view raft_role(const Topology& topology, const ShardStatus& shard) {
  if (shard.leads) return "leader";
  for (const ReplicaStatus& replica : shard.replicas) {
    if (replica.node == topology.self().node->name && !replica.voter) return "learner";
  }
  return "follower";
}

}  // namespace

void write_replication(InfoText& text, const Topology& topology, std::string_view run_id, ReportedRole role) {
  const Replication replication = replication_of(topology, role);
  text.field("role", replication.leads ? "master" : "slave");
  if (!replication.leads) write_master(text, replication);
  write_followers(text, replication);
  text.field("master_failover_state", "no-failover");
  text.field("master_replid", topology.clustered() ? topology.history_id() : run_id);
  text.field("master_replid2", std::string(40, '0'));
  text.field("master_repl_offset", replication.offset);
  text.field("second_repl_offset", -1);
  text.field("repl_backlog_active", 0);
  text.field("repl_backlog_size", 0);
  text.field("repl_backlog_first_byte_offset", 0);
  text.field("repl_backlog_histlen", 0);
}

void write_replication(InfoText& text, const InfoContext& context) {
  write_replication(text, context.report.topology, context.node.run_id(), context.role);
  write_min_replicas(text, context);
  if (context.report.topology.clustered()) text.figures(context.report.figures, Figure::kReplication);
}

void write_cluster(InfoText& text, const InfoContext& context) {
  text.field("cluster_enabled", context.reports_cluster() ? 1 : 0);
  const Peers* const peers = context.node.peers();
  if (peers == nullptr) return;
  text.field("cluster_protocol_version", context.node.active_protocol().version());
  text.field("cluster_upgrade_held", peers->compatibility().is_upgrade_held() ? 1 : 0);
  text.field("cluster_resolve_policy_mismatch", peers->compatibility().nodes_with_other_policies());
}

void write_sentinel(InfoText& text, const InfoContext& context) {
  text.field("sentinel_masters", 1);
  text.field("sentinel_tilt", 0);
  text.field("sentinel_tilt_since_seconds", -1);
  text.zeros({"sentinel_running_scripts", "sentinel_scripts_queue_length", "sentinel_simulate_failure_flags"});
  text.field("master0", SentinelView(context.report.topology, *context.report.settings, context.client).summary());
}

void write_quorum(InfoText& text, const InfoContext& context) {
  if (context.report.topology.clustered()) text.figures(context.report.figures, Figure::kQuorum);
}

// Nothing of a single node, which has no groups.
void write_raft(InfoText& text, const Topology& topology) {
  if (!topology.clustered()) return;
  for (const ShardStatus& shard : topology.shards()) {
    std::string line = "role=";
    line.append(raft_role(topology, shard)).append(",leader=").append(shard.leader);
    const auto add = [&line](std::string_view name, uint64_t value) {
      line.append(",").append(name).append("=").append(std::to_string(value));
    };
    add("term", shard.term);
    add("commit", shard.commit);
    add("applied", shard.applied);
    add("last", shard.last);
    add("log_bytes", shard.log_bytes);
    text.field("raft_shard" + std::to_string(shard.id), line);
  }
}

void write_raft(InfoText& text, const InfoContext& context) { write_raft(text, context.report.topology); }

}  // namespace capstan
