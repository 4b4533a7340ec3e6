// Recognises a Capstan cluster behind different addresses.
#pragma once

#include "base/ids.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools {

// Returns the ID of shard 0's log, which no other cluster has; nullopt if nothing was ever written to that log.
// The user needs only CONSISTENCY and a read. Precondition: the server is Capstan.
std::optional<LogId> cluster_identity(const ConnectionOptions& options);

}  // namespace capstan::tools
