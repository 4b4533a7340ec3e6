#include "tools/connection/same_cluster.h"

#include "quorum/quorums/token.h"

namespace capstan::tools {

// A connection's token names the logs that it has read. The empty key lies in shard 0.
std::optional<LogId> cluster_identity(const ConnectionOptions& options) {
  ServerConnection server(options);
  server.call({"CONSISTENCY", "STRONG", "EXISTS", ""});
  const std::optional<Clock> clock = token_clock(server.call({"CONSISTENCY", "TOKEN"}).get<std::string>(), 0);
  if (!clock) throw std::runtime_error("cannot read the token of " + options.address());
  for (const Dot& dot : *clock) {
    if (dot.log.agreed()) return dot.log;
  }
  return std::nullopt;
}

}  // namespace capstan::tools
