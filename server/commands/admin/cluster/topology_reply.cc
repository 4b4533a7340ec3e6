#include "server/commands/admin/cluster/topology_reply.h"

#include "server/admin/every_worker.h"
#include "server/admin/node_report.h"
#include "server/execution/executor.h"

namespace capstan {

Outcome reply_from_topology(Call& call, const std::function<void(const Topology&, resp::Writer&)>& write) {
  const LaterReply later(*call.session);
  using Statuses = std::vector<ShardStatus>;
  const auto add = [](Worker& worker, Statuses& own) {
    for (const auto& shard : worker.executor().shards()) own.push_back(worker.executor().shards().status(*shard));
  };
  Worker& caller = worker_of(*call.session);
  collect_from_workers<Statuses>(caller, add, [&caller, later, tls = call.session->tls, write](const Statuses& all) {
    resp::OutputBuffer out;
    resp::Writer writer(out, later.protocol());
    write(topology_of(caller, all, tls), writer);
    if (!out.empty()) later.send(out.view());
  });
  return Outcome::kLater;
}

}  // namespace capstan
