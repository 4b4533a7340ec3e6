#include "server/node/sentinel/client_address.h"

#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {

std::optional<ClientAddress> client_address(Worker& worker, std::string_view node, bool tls) {
  const cluster::Node* const listed = worker.settings().cluster->find(node);
  if (listed == nullptr) return std::nullopt;
  Announcement announced = worker.node().members().find(node).announcement;
  if (tls && announced.ports["tls"] != 0) announced.port = announced.ports["tls"];
  return ClientAddress{
      announced.host.empty() ? listed->host : announced.host, announced.port == 0 ? listed->port : announced.port,
      announced.ports[tls ? "tls-redirect" : "redirect"], announced.ports[tls ? "tls-sentinel" : "sentinel"], tls};
}

bool is_reachable(Worker& worker, std::string_view node) {
  if (node == worker.settings().cluster->me) return true;
  const std::optional<unsigned> number = worker.node().peer_states().find(node);
  return number && worker.node().peer_states().connected(*number) &&
         worker.node().members().find(node).health != cluster::Health::kDead;
}

}  // namespace capstan
