// Finds the lowest maxmemory by which a node of a cluster evicts. Every node counts, because a follower evicts by its
// own limit once it leads.
#pragma once

#include "tools/connection/eviction_limit.h"

namespace capstan::tools {

class NodeLimits {
 public:
  // The first of these nodes to answer finds the others.
  explicit NodeLimits(const std::vector<ConnectionOptions>& nodes);

  // Returns nullopt if no node is known to evict. Throws ConnectionError if none answers. While a node cannot be
  // checked, the result is at most that of the last call that checked all of them.
  std::optional<EvictionLimit> read_lowest();
  // The most bytes of keys that an evicting node has reported to the last call.
  uint64_t most_used_bytes() const { return last_.most_used_bytes; }
  // Calls refuse_eviction() unless a call of read_lowest() has checked every node.
  void require_all_checked(bool allow_eviction) const;
  // Connects to the node that answered read_lowest().
  ServerConnection connect() const { return ServerConnection(answered_.value()); }

 private:
  struct Findings {
    void add(const std::optional<EvictionLimit>& limit);
    void fail(std::string why, std::string remedy);

    std::optional<EvictionLimit> lowest;
    uint64_t most_used_bytes = 0;
    std::string problem;  // why some node is not covered; empty if all are
    std::string advice;
  };

  void add(ConnectionOptions node);
  // These two set answered_.
  Findings ask_through_any();
  Findings ask_through(const ConnectionOptions& node);
  // The entry node asks the others, which works behind a load balancer or NAT too.
  static Findings survey(ServerConnection& entry);
  // Connects to each node, for a user who may not run the survey and for nodes that do not know it.
  Findings visit(ServerConnection& entry);

  std::vector<ConnectionOptions> nodes_;
  std::optional<ConnectionOptions> answered_;
  std::optional<Findings> complete_;  // the last findings without a problem
  Findings last_;
};

}  // namespace capstan::tools
