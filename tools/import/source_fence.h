// The fence that import --fence raises on its source at the cut-over. Under Sentinel it covers the replicas too, so a
// failover finds no server that takes writes.
#pragma once

#include "tools/connection/redis_fence.h"
#include "tools/import/sentinel_group.h"

namespace capstan::tools {

class SourceFence {
 public:
  // Throws if the constructor would fail. It changes nothing. `group` is empty unless the source is its master.
  static void check(const ConnectionOptions& source, const std::optional<SentinelGroup>& group);
  // Lifts the fence of an earlier import. Returns the addresses of the servers that had one.
  static std::vector<std::string> lift(const ConnectionOptions& source, const std::optional<SentinelGroup>& group);

  // Raises the fence, and tells the operator how to lift it. After a failure it lifts the parts that it has raised.
  SourceFence(const ConnectionOptions& source, const std::optional<SentinelGroup>& group);

  // Throws if a server may have taken a write since the construction.
  void verify() const;
  // For the operator.
  std::string describe() const;

 private:
  struct FencedServer {
    ConnectionOptions options;
    std::string run_id;
    RedisFence fence;
    bool was_fenced = false;  // by an earlier import
  };

  void raise(const ConnectionOptions& options, bool is_source);
  void undo() const;

  std::vector<FencedServer> servers_;  // the source is last
};

}  // namespace capstan::tools
