// A cluster whose change feed a subcommand reads or loads, and the options that name it.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "tools/backup/feed_client.h"
#include "tools/commands/common/failover_connection.h"
#include "tools/commands/common/subcommand.h"
#include "tools/connection/node_limits.h"

namespace capstan::tools {

// Tries each node once. Skips the nodes that fail or reply an error.
backup::AskEachNode ask_each_node(const FailoverConnection& cluster);

struct FeedEndpoint {
  FeedEndpoint(const ConnectionOptions& options, const std::vector<std::string>& addresses,
               FailoverConnection::FailureHandler on_failure = {});

  FailoverConnection connection;
  backup::FeedClient client;
};

// Returns nullopt if no node is known to evict. `limits` is for the cluster's nodes.
std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster, NodeLimits& limits);
// The same, for a caller that accepts nodes that cannot be checked.
std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster);

// Prints a line with the time to standard error.
void log_feed_event(const std::string& line);
// For an endpoint that waits for its cluster from the start, without a limit.
FailoverConnection::FailureHandler wait_forever(const char* side);
// Makes the endpoint wait for its cluster without a limit. `meanwhile` runs after every failed attempt.
void retry_forever(FeedEndpoint& endpoint, const char* side, const std::function<void()>& meanwhile);

// `may_be_empty`: an empty value counts as none, because a systemd unit cannot leave the option out.
CLI::Option* add_nodes_option(CLI::App& command, const char* name, std::vector<std::string>& addresses,
                              bool may_be_empty = false);
void add_source_options(CLI::App& command, std::vector<std::string>& addresses, backup::ReadOptions& read);

}  // namespace capstan::tools
