// A connection to a cluster that repeats idempotent commands through leader changes and node failures.
#pragma once

#include <functional>
#include <optional>

#include "server/tools/server_connection.h"

namespace capstan::tools {

class FailoverConnection {
 public:
  // `addresses` are host:port, by default that of `options`. Throws if none answers.
  FailoverConnection(const ConnectionOptions& options, const std::vector<std::string>& addresses);

  // Throws backup::FeedGap and backup::Promoted for those errors.
  std::string call(const std::vector<std::string>& command);
  // Replaces the time limit of retries. The handler runs before each retry, and may throw.
  void on_failure(std::function<void(const std::string& error, bool first)> handler) { handler_ = std::move(handler); }

 private:
  void discover_nodes();
  void next_node();

  std::vector<ConnectionOptions> nodes_;
  size_t current_ = 0;
  std::optional<ServerConnection> server_;
  std::function<void(const std::string&, bool)> handler_;
};

}  // namespace capstan::tools
