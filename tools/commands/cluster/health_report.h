// The cluster's problems, as CAPSTAN HEALTH lists them.
#pragma once

#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

// Runs a command that reports on all nodes. Returns an object with the rows as `entries`, and the nodes in `missing`.
Json call_survey(ServerConnection& server, const std::vector<std::string>& command);
// Returns the survey's entries; none if the server is too old for it, or the user lacks the permission.
Json optional_survey(ServerConnection& server, const std::vector<std::string>& command);
// A line that names those nodes, or nothing.
std::string missing_nodes_text(const Json& survey);

// Returns nullopt if the user lacks the permission.
std::optional<Json> fetch_health(ServerConnection& server);
// Each entry's message and remedy.
std::string problems_text(const Json& entries);
// For a subcommand that has changed the cluster: adds the problems that it has now.
Report with_problems(Report report, const ConnectionOptions& node);

}  // namespace capstan::tools
