#include "server/commands/admin/cluster/topology_reply.h"

#include <memory>

#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

using ByWorker = std::vector<std::vector<ShardStatus>>;

std::vector<ShardStatus> all_of(const ByWorker& workers) {
  std::vector<ShardStatus> all;
  for (const auto& shards : workers) all.insert(all.end(), shards.begin(), shards.end());
  return all;
}

}  // namespace

Topology topology_of(Worker& worker, std::vector<ShardStatus> shards, bool tls_ports) {
  const auto& nodes = worker.settings().cluster;
  std::vector<bool> reachable = worker.node().peer_states().connections();
  for (size_t i = 0; i < reachable.size(); ++i) {
    if (worker.node().members().find(worker.node().peer_states().names()[i]).health == cluster::Health::kDead)
      reachable[i] = false;
  }
  for (ShardStatus& shard : shards) {
    if (const auto sample = worker.node().layouts().loads().find(shard.id, worker.slot_table().slots_of(shard.id)))
      shard.load = sample->load;
  }
  Topology topology(nodes ? &*nodes : nullptr, worker.slot_table(), std::move(shards), reachable);
  for (size_t i = 0; i < topology.members().size(); ++i) {
    if (auto address = client_address(worker, topology.members()[i].node->name, tls_ports))
      topology.set_address(i, std::move(*address));
  }
  return topology;
}

Outcome reply_from_topology(Call& call, std::function<void(const Topology&, resp::Writer&)> write) {
  const LaterReply later(*call.session);
  auto gathered = std::make_shared<ByWorker>(call.node->workers());
  worker_of(*call.session)
      .on_every_worker(
          [gathered](Worker& worker) {
            const Executor& executor = worker.executor();
            for (const auto& shard : worker.executor().shards()) {
              (*gathered)[worker.index()].push_back(executor.shards().status(*shard));
            }
          },
          [gathered, later, tls = call.session->tls, write = std::move(write)](Worker& worker) {
            const Topology topology = topology_of(worker, all_of(*gathered), tls);
            resp::OutputBuffer out;
            resp::Writer writer(out, later.protocol());
            write(topology, writer);
            later.send(out.view());
          });
  return Outcome::kLater;
}

}  // namespace capstan
