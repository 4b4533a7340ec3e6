#include "server/admin/commands/cluster/topology_reply.h"

#include <memory>

#include "server/admin/node_report.h"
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
            if (!out.empty()) later.send(out.view());
          });
  return Outcome::kLater;
}

}  // namespace capstan
