#include "server/commands/admin/cluster/topology_reply.h"

#include "server/admin/node_report.h"
#include "server/client/session.h"
#include "server/node/worker/worker.h"

namespace capstan {

Outcome reply_from_topology(Call& call, const std::function<void(const Topology&, resp::Writer&)>& write) {
  const LaterReply later(*call.session);
  Worker& caller = worker_of(*call.session);
  gather_shard_statuses(caller, [&caller, later, tls = call.session->tls, write](const std::vector<ShardStatus>& all) {
    resp::OutputBuffer out;
    resp::Writer writer(out, later.protocol());
    write(topology_of(caller, all, tls), writer);
    if (!out.empty()) later.send(out.view());
  });
  return Outcome::kLater;
}

}  // namespace capstan
