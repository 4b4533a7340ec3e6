#include "server/node/client_address.h"

#include "server/node/node.h"

namespace capstan {

std::optional<ClientAddress> client_address(Worker& worker, std::string_view node) {
  const cluster::Node* const listed = worker.settings().cluster->find(node);
  if (listed == nullptr) return std::nullopt;
  Announcement announced = worker.node().members().find(node).announcement;
  return ClientAddress{announced.host.empty() ? listed->host : announced.host,
                       announced.port == 0 ? listed->port : announced.port, announced.ports["redirect"],
                       announced.ports["sentinel"]};
}

}  // namespace capstan
