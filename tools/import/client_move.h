// import --move-clients: points the source's sentinels at the target, and closes the clients' old connections. The
// target then keeps those sentinels pointed at its leader (server/node/sentinel/redis_sentinels.h).
#pragma once

#include "tools/import/sentinel_group.h"
#include "tools/import/sentinel_user.h"

namespace capstan::tools {

class ClientMove {
 public:
  // Throws if run() would fail, or the clients could not log in afterwards. To find out, the sentinels monitor the
  // target under another name for a moment. `group` outlives the object.
  ClientMove(const SentinelGroup& group, const ConnectionOptions& target);

  // Precondition: the source is fenced, and the target takes writes.
  void run();

 private:
  void find_nodes();
  void check_old_servers() const;
  void rehearse() const;
  void switch_master(const ConnectionOptions& sentinel, int64_t epoch) const;
  // Waits for the timeout, and `extra_s` more.
  void await_monitoring(const std::string& name, int extra_s) const;
  bool monitors_all_nodes(ServerConnection& sentinel, const std::string& name) const;
  void close_old_connections() const;

  const SentinelGroup& group_;
  const ConnectionOptions target_;
  std::optional<SentinelUser> user_;
  std::vector<ConnectionOptions> old_servers_;
  ConnectionOptions leader_;
  std::map<std::string, std::string> run_ids_;  // of the leader and its replicas, by address
};

}  // namespace capstan::tools
