// A connection to a cluster that repeats idempotent commands through leader changes and node failures.
#pragma once

#include <functional>
#include <optional>

#include "tools/connection/server_connection.h"

namespace capstan::tools {

class FailoverConnection {
 public:
  // Runs before each retry, and may throw.
  using FailureHandler = std::function<void(const std::string& error, bool first)>;

  // `addresses` are host:port, by default that of `options`. Throws if none answers, unless there is a handler: that is
  // as on_failure(), and leaves the connecting to the first call.
  FailoverConnection(const ConnectionOptions& options, const std::vector<std::string>& addresses,
                     FailureHandler handler = {});

  // Throws backup::FeedGap and backup::Promoted for those errors.
  std::string call(const std::vector<std::string>& command) { return call_for_json(command).get<std::string>(); }
  Json call_for_json(const std::vector<std::string>& command);
  // The time limit of retries.
  int64_t patience_ms() const;
  // Replaces the time limit of retries.
  void on_failure(FailureHandler handler) { handler_ = std::move(handler); }
  // Runs when a call succeeds after the failure handler has run.
  void on_recovery(std::function<void(const std::string& address)> handler) { recovery_handler_ = std::move(handler); }
  // Those that were given, and those that the cluster has named. Calls refresh them once a second.
  std::vector<ConnectionOptions> nodes() const { return nodes_; }
  // Adds the nodes that have joined since, if the current node answers.
  void refresh_nodes();

 private:
  void connect();
  void discover_nodes();
  void next_node();

  std::vector<ConnectionOptions> nodes_;
  size_t current_ = 0;
  std::optional<ServerConnection> server_;
  bool discovered_ = false;
  int64_t next_discovery_ms_ = 0;
  FailureHandler handler_;
  std::function<void(const std::string& address)> recovery_handler_;
};

}  // namespace capstan::tools
