#include "tools/import/source_fence.h"

#include <iostream>

#include "tools/connection/printable.h"

namespace capstan::tools {

void SourceFence::check(const ConnectionOptions& source) try {
  ServerConnection server(source);
  RedisFence::check(server);
  RedisFence::check_scripts(server);
} catch (const std::runtime_error& error) {
  throw std::runtime_error(std::string("--fence cannot stop the source's writes: ") + error.what());
}

SourceFence::SourceFence(ConnectionOptions source, ServerConnection&& server)
    : source_(std::move(source)), run_id_(server.info("server")["run_id"]), fence_(RedisFence::raise(server)) {
  std::cerr << describe() << ".\n";
  print_warning("a restart of the source lifts its fence, unless you add `" + fence_.directive() +
                "` to its configuration");
  if (!replica_offsets_in(server.info("replication")).empty())
    print_warning("the source's replicas have no fence, so do not let one of them be promoted");
}

void SourceFence::verify() const {
  ServerConnection server(source_);
  const bool is_active = RedisFence::find(server) && server.config("min-replicas-max-lag") != "0";
  if (!is_active || server.info("server")["run_id"] != run_id_)
    throw std::runtime_error("the source has restarted or its fence was lifted, so it may have taken more writes");
}

}  // namespace capstan::tools
