// The settings that would make a cluster faster. Advice is not a problem: the operator may have reasons to decline it,
// so it fails no check and raises no alert.
#pragma once

#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

// Returns entries with `nodes`, `message` and `remedy`. Returns none if the server lacks CAPSTAN HISTORY, or the user
// lacks the permission. `shards` has the rows of CAPSTAN SHARDS.
Json fetch_advice(ServerConnection& server, bool is_cluster, const Json& shards);
std::string advice_text(const Json& entries);

}  // namespace capstan::tools
