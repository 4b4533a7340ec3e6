#include "server/client/session.h"

#include "server/client/client_host.h"
#include "server/client/connection.h"
#include "server/execution/executor.h"

namespace capstan {

bool Session::is_on_port_of_cluster_clients() const {
  if (listener != ListenerKind::kPlain) return is_confined();
  const Settings& settings = host.settings();
  return settings.cluster && !unix_socket && (tls ? settings.tls_redirect_port : settings.redirect_port) == 0;
}

RequestOrigin Session::origin(uint64_t place, uint32_t part) const {
  return {.reply_to = {host.index(), part, id, place},
          .database = database,
          .protocol = protocol,
          .max_reply_bytes = connection.max_reply_bytes(),
          .options = options(),
          .wrote_weakly = wrote_alone,
          .tracks_keys = has(kTracking),
          .arrived_ms = connection.arrived_ms()};
}

// The first map numbers the nodes in the order of the configured list.
uint64_t public_client_id(ClientHost& host, std::string_view node, uint64_t id) {
  const std::vector<cluster::Node>& listed = host.settings().cluster->all;
  const cluster::ClusterMap* const map = host.executor().shards().placement();
  const cluster::MapNode* const member = map != nullptr ? map->find(node) : nullptr;
  const uint64_t node_id =
      member != nullptr ? member->id : std::ranges::find(listed, node, &cluster::Node::name) - listed.begin();
  return id * kClientIdStep + node_id % kClientIdStep;
}

// Cluster clients and exporters ask every node by themselves.
bool has_cluster_scope(const Session& session) {
  const Settings& settings = session.host.settings();
  return settings.cluster && settings.commands_cover_cluster && !session.asks_every_node &&
         session.listener == ListenerKind::kPlain && !session.library.has(Quirk::kAsksEveryNode);
}

void LaterReply::send(std::string_view bytes) const { host_->deliver(address_, bytes, 0); }

void LaterReply::compose(absl::FunctionRef<void(resp::Writer&)> write) const {
  resp::OutputBuffer out;
  resp::Writer writer(out, protocol_);
  write(writer);
  send(out.view());
}

}  // namespace capstan
