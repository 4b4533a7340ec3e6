// Lets a node that is cut off be the Sentinel master for the users whose weak logins it can still serve
// (docs/reference/sentinel.md, "In a partition"). It belongs to worker 0, and tells each worker's LeaderWatch.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "server/admin/topology.h"

namespace capstan {

class Session;
class Worker;

class LocalMaster {
 public:
  explicit LocalMaster(Worker& worker) : worker_(worker) {}

  // A few times per second.
  void review();

 private:
  using Users = std::set<std::string>;

  const Users& current_users() const;
  bool is_cut_off() const;
  Users choose_users(const Topology& topology) const;
  void switch_to(const Users& users, const std::vector<ShardStatus>& shards);
  void announce(const Users& before, const Topology& topology, bool tls) const;

  Worker& worker_;
  bool is_reviewing_ = false;
};

// Whether SENTINEL names this node to the session's user.
bool has_local_master(const Session& session);

}  // namespace capstan
