// The cluster in the terms of Redis Sentinel: the master is the leader of shard 0, the replicas are that shard's other
// holders, and every node is a sentinel. A single node is its own master. No I/O.
#pragma once

#include <string>
#include <vector>

#include "server/admin/topology.h"
#include "server/config/settings.h"

namespace capstan {

class SentinelView {
 public:
  struct Instance {
    std::string node = {};  // its name
    std::string id = {};
    std::string host = {};
    uint16_t port = 0;
    bool down = false;
    bool promotable = false;
    consensus::Index offset = 0;
  };
  // The connection that asks.
  struct Client {
    ListenerKind listener = ListenerKind::kPlain;
    std::string local_address = {};  // as Session has it
    bool tls = false;
    bool has_local_master = false;  // see LocalMaster
  };

  SentinelView(const Topology& topology, const Settings& settings, const Client& client);

  const std::string& own_id() const { return own_id_; }
  // The last known master, marked as down, while there is no leader.
  const Instance& master() const { return master_; }
  // The replica that SENTINEL FAILOVER promotes; nullptr if there is none.
  const Instance* successor() const;

  void write_master(resp::Writer& writer) const;
  void write_replicas(resp::Writer& writer) const;
  void write_sentinels(resp::Writer& writer) const;
  void write_quorum_check(resp::Writer& writer) const;
  // The value of master0 in INFO sentinel.
  std::string summary() const;

 private:
  void add_holders(const Topology& topology, const ShardStatus& shard);
  size_t quorum() const;

  const Settings& settings_;
  std::string own_id_;
  Instance master_;
  std::vector<Instance> replicas_;
  std::vector<Instance> sentinels_;  // without this node
  consensus::Term epoch_ = 0;
  size_t voters_ = 0;
  size_t reachable_voters_ = 0;
};

}  // namespace capstan
