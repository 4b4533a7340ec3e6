// The rules of the redirect port, where a node acts as a Redis Cluster node: MOVED for keys of shards that other nodes
// lead, and scans and key events for its own shards only. Belongs to a worker, and knows the leaders of all shards.
//
// That knowledge may lag. A command that passes here is still forwarded if the leader has changed.
#pragma once

#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "server/client/session.h"
#include "server/table/router.h"

namespace capstan {

class ClientContext;

class Redirector {
 public:
  struct Route {
    std::string leader;  // the node's name; empty: none is reachable
    bool leads = false;  // this node
    bool has_replica = false;
  };
  struct Verdict {
    bool wait = false;  // for a leader; ClientSet::resume_postponed() is called when it is time to ask again
    std::string error = {};
  };
  // Returns the host:port at which cluster clients reach a node, or nothing if the node is unknown.
  using AddressOf = std::function<std::string(std::string_view node, bool tls)>;

  // `resume` is called when a request that was postponed for want of a route may go on.
  Redirector(ClientContext& context, std::function<void()> resume);

  // A new shard has no leader at first.
  void adopt_slot_table(const SlotTable& table);
  void set_addresses(AddressOf address_of) { address_of_ = std::move(address_of); }
  void set_route(ShardId shard, Route route);
  // Several times a second in a cluster, so that commands which wait for a leader can time out.
  void tick();

  std::string_view leader_of(ShardId shard) const {
    return shard < shards_.size() ? shards_[shard].route.leader : std::string_view();
  }
  // See ReplySink.
  std::span<const ShardId> long_leaderless_shards() const { return long_leaderless_; }
  bool leads(ShardId shard) const { return shards_[shard].route.leads; }
  // This node has a replica of the shard, and reaches its leader.
  bool follows(ShardId shard) const { return shards_[shard].route.has_replica && !leader_of(shard).empty(); }
  // Whether scans, key counts and key events include the shard. With a single shard every node stands for the whole
  // keyspace, as a Redis replica does.
  bool covers(ShardId shard) const;
  // False for a keyspace notification about a shard that is not covered.
  bool covers(const Publication& publication) const;

  // An empty verdict lets the command run.
  Verdict check(const Session& session, const CommandSpec& spec, std::span<const std::string_view> words,
                const BasicConsistency& consistency);
  // Limits the parts of DBSIZE, SCAN, FLUSHALL and similar commands to the covered shards. None may be left.
  void narrow(const CommandSpec& spec, std::vector<Part>& parts) const;
  // See Quirk::kScansAtReplicas.
  bool scans_all_shards(const Session& session, const CommandSpec& spec) const;
  // Whether it is a read of the keyspace with an ID. It is one transaction, whose reply survives splits and failovers.
  bool scans_once(const CommandSpec& spec, const Consistency& consistency) const;
  // Limits that transaction to the covered shards. Other tasks stay as they are.
  void narrow(Task& task) const;

 private:
  struct Entry {
    Route route;
    int64_t since_ms = 0;
  };

  Verdict check_key(const Session& session, const CommandSpec& spec, Router::Location key,
                    const BasicConsistency& consistency);
  Verdict without_leader(ShardId shard, const BasicConsistency& consistency);
  int64_t route_age_ms(ShardId shard) const;
  void resume_waiting();

  ClientContext& context_;
  const std::function<void()> resume_;
  AddressOf address_of_;
  std::vector<Entry> shards_;  // by id
  std::vector<ShardId> long_leaderless_;
  bool has_waiting_ = false;
};

}  // namespace capstan
