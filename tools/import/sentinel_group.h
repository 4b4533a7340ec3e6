// One master of Redis Sentinel, with its replicas and the sentinels that monitor it.
#pragma once

#include "tools/connection/server_connection.h"

namespace capstan::tools {

// Returns the address in the reply of SENTINEL MASTER, or in a row of SENTINEL REPLICAS or SENTINELS.
std::string instance_address(const Json& instance);

class SentinelGroup {
 public:
  // Finds the master. Throws unless most of its sentinels answer. `login` is for the master and the replicas.
  SentinelGroup(const ConnectionOptions& sentinel, std::string name, const ConnectionOptions& login);

  const std::string& name() const { return name_; }
  // As of the construction.
  const ConnectionOptions& master() const { return master_; }
  const std::vector<ConnectionOptions>& sentinels() const { return sentinels_; }
  // Returns every server that a sentinel could promote now.
  std::vector<ConnectionOptions> replicas() const;
  // Returns the highest config-epoch, which each failover raises.
  int64_t current_epoch() const;

  // Throws if a failover is under way, or has happened since the construction.
  void require_no_failover() const;
  // Throws after a failover. It asks only one sentinel and tolerates its loss, so it may miss one.
  void watch();

 private:
  // Returns the replies of the sentinels that answer. Throws unless they are a majority.
  std::vector<Json> ask_all(const char* subcommand) const;
  // The replies of SENTINEL MASTER, with the highest epoch first.
  std::vector<Json> views() const;
  [[noreturn]] void report_failover() const;

  const std::string name_;
  std::vector<ConnectionOptions> sentinels_;
  ConnectionOptions master_;
  int64_t epoch_ = 0;
  int64_t next_watch_ms_ = 0;
};

}  // namespace capstan::tools
