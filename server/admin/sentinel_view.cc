#include "server/admin/sentinel_view.h"

#include <initializer_list>
#include <utility>

#include "cluster/net/address.h"
#include "server/node/sentinel/leader_watch.h"

namespace capstan {
namespace {

using SentinelFields = std::initializer_list<std::pair<std::string_view, std::string>>;

SentinelView::Instance instance_of(const Topology::Member& member) {
  return {member.node->name, member.id, member.address.host, member.address.port, member.failing};
}

std::string host_of_socket(const std::string& address) {
  if (address.empty() || address.starts_with('/')) return "127.0.0.1";
  const std::string host = address.substr(0, address.rfind(':'));
  return host.starts_with('[') ? host.substr(1, host.size() - 2) : host;
}

// Nodes do not poll each other with PING and INFO, so the fields about those are 0.
void write_instance(resp::Writer& writer, const std::string& name, const std::string& role,
                    const SentinelView::Instance& instance, SentinelFields more) {
  const SentinelFields common = {{"name", name},
                                 {"ip", instance.host},
                                 {"port", std::to_string(instance.port)},
                                 {"runid", instance.id},
                                 {"flags", instance.down ? "s_down," + role + ",disconnected" : role},
                                 {"link-pending-commands", "0"},
                                 {"link-refcount", "1"},
                                 {"last-ping-sent", "0"},
                                 {"last-ok-ping-reply", "0"},
                                 {"last-ping-reply", "0"}};
  writer.map(common.size() + more.size());
  for (const SentinelFields& fields : {common, more}) {
    for (const auto& [field, value] : fields) {
      writer.bulk(field);
      writer.bulk(value);
    }
  }
}

}  // namespace

SentinelView::SentinelView(const Topology& topology, const Settings& settings, const Client& client)
    : settings_(settings) {
  if (!topology.clustered()) {
    own_id_ = node_id(settings.master_name(), "");
    master_ = {.id = own_id_,
               .host = host_of_socket(client.local_address),
               .port = client.tls ? settings.tls_port : settings.main_port()};
    voters_ = reachable_voters_ = 1;
    return;
  }
  own_id_ = topology.self().id;
  const ShardStatus& shard = *topology.shard(kSentinelShard);
  const SentinelOptions& options = settings.sentinel;
  master_ = options.initial_host.empty() ? instance_of(topology.self())
                                         : Instance{.host = options.initial_host, .port = options.initial_port};
  for (const Topology::Member& member : topology.members()) {
    if (member.node->name == (shard.leader.empty() ? shard.last_leader : shard.leader)) master_ = instance_of(member);
    if (&member == &topology.self()) continue;
    Instance& sentinel = sentinels_.emplace_back(instance_of(member));
    if (client.listener == ListenerKind::kSentinel && member.address.sentinel_port != 0)
      sentinel.port = member.address.sentinel_port;
  }
  master_.down |= topology.leader(shard) == nullptr;
  if (client.has_local_master) master_ = instance_of(topology.self());
  epoch_ = shard.term;
  add_holders(topology, shard);
}

void SentinelView::add_holders(const Topology& topology, const ShardStatus& shard) {
  for (const Topology::Holder& holder : topology.holders(shard)) {
    Instance instance = instance_of(*holder.member);
    voters_ += holder.voter ? 1 : 0;
    reachable_voters_ += holder.voter && !instance.down ? 1 : 0;
    instance.promotable = holder.voter && !instance.down && !holder.rebuilding && !holder.member->leads_last;
    instance.offset = holder.offset;
    if (instance.node != master_.node) replicas_.push_back(std::move(instance));
  }
}

size_t SentinelView::quorum() const {
  return settings_.sentinel.quorum != 0 ? settings_.sentinel.quorum : voters_ / 2 + 1;
}

const SentinelView::Instance* SentinelView::successor() const {
  const Instance* best = nullptr;
  for (const Instance& replica : replicas_) {
    if (replica.promotable && (best == nullptr || replica.offset > best->offset)) best = &replica;
  }
  return master_.down ? nullptr : best;
}

void SentinelView::write_master(resp::Writer& writer) const {
  write_instance(writer, settings_.master_name(), "master", master_,
                 {{"down-after-milliseconds", std::to_string(settings_.stall_timeout_ms)},
                  {"info-refresh", "0"},
                  {"role-reported", "master"},
                  {"role-reported-time", "0"},
                  {"config-epoch", std::to_string(epoch_)},
                  {"num-slaves", std::to_string(replicas_.size())},
                  {"num-other-sentinels", std::to_string(sentinels_.size())},
                  {"quorum", std::to_string(quorum())},
                  {"failover-timeout", std::to_string(settings_.sentinel.failover_timeout_ms)},
                  {"parallel-syncs", "1"}});
}

void SentinelView::write_replicas(resp::Writer& writer) const {
  writer.array(replicas_.size());
  for (const Instance& replica : replicas_) {
    write_instance(writer, cluster::host_and_port(replica.host, replica.port), "slave", replica,
                   {{"down-after-milliseconds", std::to_string(settings_.stall_timeout_ms)},
                    {"info-refresh", "0"},
                    {"role-reported", "slave"},
                    {"role-reported-time", "0"},
                    {"master-link-down-time", "0"},
                    {"master-link-status", master_.down || replica.down ? "err" : "ok"},
                    {"master-host", master_.host},
                    {"master-port", std::to_string(master_.port)},
                    {"slave-priority", replica.promotable ? "100" : "0"},
                    {"slave-repl-offset", std::to_string(replica.offset)},
                    {"replica-announced", "1"}});
  }
}

void SentinelView::write_sentinels(resp::Writer& writer) const {
  writer.array(sentinels_.size());
  for (const Instance& sentinel : sentinels_) {
    write_instance(writer, sentinel.id, "sentinel", sentinel,
                   {{"down-after-milliseconds", std::to_string(settings_.stall_timeout_ms)},
                    {"last-hello-message", "0"},
                    {"voted-leader", "?"},
                    {"voted-leader-epoch", "0"}});
  }
}

void SentinelView::write_quorum_check(resp::Writer& writer) const {
  size_t usable = 1;
  for (const Instance& sentinel : sentinels_) usable += sentinel.down ? 0 : 1;
  const std::string count = std::to_string(usable) + " usable Sentinels. ";
  std::string problems;
  if (usable < quorum()) problems = "Not enough available Sentinels to reach the specified quorum for this master";
  if (reachable_voters_ <= voters_ / 2) {
    problems += problems.empty() ? "" : ". ";
    problems += "Not enough available Sentinels to reach the majority and authorize a failover";
  }
  if (!problems.empty()) return writer.error("NOQUORUM " + count + problems);
  writer.simple("OK " + count + "Quorum and failover authorization can be reached");
}

std::string SentinelView::summary() const {
  return "name=" + settings_.master_name() + ",status=" + (master_.down ? "sdown" : "ok") + ",address=" + master_.host +
         ":" + std::to_string(master_.port) + ",slaves=" + std::to_string(replicas_.size()) +
         ",sentinels=" + std::to_string(sentinels_.size() + 1);
}

}  // namespace capstan
