// Notices when a worker's shards change their leader. It updates the Redirector of every worker, and publishes
// Sentinel's events for the shard whose leader is the Sentinel master. Belongs to the worker.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "server/client/redirector.h"
#include "server/node/sentinel/role_arbiter.h"
#include "server/node/sentinel/sentinel_events.h"

namespace capstan {

// Its leader is the master that SENTINEL reports. It belongs to worker 0.
inline constexpr ShardId kSentinelShard = 0;
// Of SENTINEL FAILOVER, to the node that is to become the master: failover 1.
inline constexpr std::string_view kFailoverMessage = "failover";

class LeaderWatch {
 public:
  explicit LeaderWatch(Worker& worker);

  // Once per loop iteration in a cluster.
  void poll();
  // On worker 0: has that node take over kSentinelShard and keep it for failover-timeout. Errors are for the client.
  Result<> fail_over_to(std::string_view node);
  // On worker 0.
  RoleArbiter& roles() { return roles_; }
  // The users to whom SENTINEL names this node instead of the leader (server/admin/local_master.h).
  std::set<std::string>& local_users() { return local_users_; }

 private:
  void publish_sentinel_events(bool tls);

  Worker& worker_;
  std::vector<Redirector::Route> routes_;  // by shard, as last reported
  SentinelEvents events_;
  SentinelEvents tls_events_;  // TLS clients are told other ports
  int64_t next_events_ms_ = 0;
  RoleArbiter roles_{worker_};
  std::set<std::string> local_users_;
};

}  // namespace capstan
