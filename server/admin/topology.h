// The cluster as this node sees it, and what clients are told of it: CLUSTER, ROLE, CAPSTAN, INFO. Pure: it follows
// from the configured nodes, from the slots of the shards, and from what this node's replicas know of their groups.
//
// Redis has masters and their replicas; here a node leads some shards and follows in others. What Redis' words mean:
// - master: leads at least one shard; its slots are those of the shards that it leads.
// - slave, replica: holds shards and leads none; its master is the leader of the first of its shards whose leader is
//   known. A node that holds no shard is a master without slots, as a new node in Redis is.
//   For CLUSTER NODES a shard's last leader has its slots until another one is known: clients that set up a cluster
//   just then want an owner for each slot, and any node takes any command.
// - epoch: the term of the groups; of a node that leads, the highest one of the shards that it leads.
// - offset: an index of log R. A node's offset is the sum of those of the shards that it leads or follows its master
// in.
//   Just after a start, not even that one is known, and one of the shard's replicas stands in for it.
// - fail?, failed: a node that this one is not connected to, or that gossip has declared dead. Also a replica of shards
//   that this node leads, which has answered in none of them for an election timeout, and leads no other shard.
// - fail: gossip has declared the node dead, and this one reaches a majority of the nodes. Only then do some libraries
//   stop reading there.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster/map/nodes.h"
#include "cluster/map/slot_table.h"
#include "resp/writer.h"
#include "server/client/reported_role.h"
#include "server/node/sentinel/client_address.h"
#include "server/node/sentinel/node_id.h"
#include "server/replication/shard_status.h"

namespace capstan {

class Topology {
 public:
  // A node of the configuration, and what it does.
  struct Member {
    const cluster::Node* node = nullptr;
    std::string id;
    ClientAddress address;
    std::vector<ShardId> leads;      // in ascending order
    std::vector<ShardId> follows;    // the others that it holds
    std::vector<ShardId> led;        // of these: led by it until lately, and by nobody since, as far as is known
    std::vector<ShardId> stands_in;  // for the unknown leaders of these shards
    const Member* master = nullptr;
    consensus::Term epoch = 0;
    bool failing = false;
    bool has_failed = false;
    bool leads_last = false;
    bool owns_slots() const { return !leads.empty() || !led.empty() || !stands_in.empty(); }
    bool replicates() const { return leads.empty() && !follows.empty(); }
  };
  // Who holds a shard, as this node knows it.
  struct Holder {
    const Member* member = nullptr;
    bool leads = false;
    bool rebuilding = false;
    consensus::Index offset = 0;  // 0: not known to this node
    bool voter = true;
  };

  // nodes: nullptr of a single node; else it outlives this. shards: in any order; of one that other nodes hold the
  // leader and the replicas' nodes. connected: by node in the configuration's order, this one aside; empty: that is not
  // known. dead: in the same order, as gossip has declared.
  Topology(const cluster::Nodes* nodes, SlotTable table, std::vector<ShardStatus> shards,
           const std::vector<bool>& connected = {}, const std::vector<bool>& dead = {});
  Topology(const Topology&) = delete;
  Topology(Topology&&) = default;

  // Replaces the listed address of members()[index] with the announced one.
  void set_address(size_t index, ClientAddress address) { members_[index].address = std::move(address); }
  void set_leads_last(size_t index, bool leads_last) { members_[index].leads_last = leads_last; }

  // Whether cluster clients would count keys several times, because a plain port answers for all shards.
  bool lacks_redirect_ports() const;
  // The same cluster as if the leader of the first shard led all shards, and all other nodes were its replicas. It has
  // only plain ports, which serve every key. Precondition: clustered().
  Topology with_one_master() const;

  bool clustered() const { return nodes_ != nullptr; }
  // In order of their names; none of a single node.
  const std::vector<Member>& members() const { return members_; }
  // Precondition: clustered().
  const Member& self() const { return *self_; }
  // What identifies the data that the nodes have in common: 40 hex digits. Precondition: clustered().
  std::string history_id() const { return node_id(nodes_->cluster_name, ""); }

  const SlotTable& slot_table() const { return table_; }
  // In order of their ids.
  const std::vector<ShardStatus>& shards() const { return shards_; }
  // nullptr: nothing is known of it.
  const ShardStatus* shard(ShardId id) const;
  // nullptr: none is known.
  const Member* leader(const ShardStatus& shard) const;
  // The node that cluster clients are to ask: the leader, else the last one, else the one that stands in.
  // Precondition: clustered().
  const Member& owner(const ShardStatus& shard) const;
  // Those of the configuration: the shard's leader first if one is known, then the others in order of their names. Each
  // once, also while a group has two replicas on a node, of which one takes the other's place: the one that answers.
  std::vector<Holder> holders(const ShardStatus& shard) const;

 private:
  // members().size() if there is none of that name.
  size_t index_of(std::string_view name) const;
  const Member* find(std::string_view name) const;
  void place_shard(const ShardStatus& shard);
  void find_failing(const std::vector<bool>& connected);
  void find_failed(const std::vector<bool>& dead);
  void choose_stand_ins();
  void choose_masters();
  consensus::Index offset(const ShardStatus& shard, const ReplicaStatus& replica, const Member& member) const;

  const cluster::Nodes* nodes_;
  SlotTable table_;
  std::vector<ShardStatus> shards_;
  std::vector<Member> members_;
  const Member* self_ = nullptr;
};

// This node's part in replication, as ROLE and INFO tell it.
struct Replication {
  struct Follower {
    const Topology::Member* member = nullptr;
    consensus::Index offset = 0;
    bool rebuilding = false;
  };
  bool leads = true;
  consensus::Index offset = 0;
  std::vector<Follower> followers;           // if it leads: those that answer, in order of their names
  const Topology::Member* master = nullptr;  // if it follows; nullptr: no leader is known
  bool rebuilding = false;                   // this node, a shard that it follows in
};
Replication replication_of(const Topology& topology, ReportedRole role = ReportedRole::kOwn);

// ROLE.
void write_reported_role(const Topology& topology, ReportedRole role, resp::Writer& writer);

// CLUSTER INFO, NODES, SLOTS, SHARDS. Precondition: clustered().
std::string cluster_info_text(const Topology& topology);
std::string cluster_nodes_text(const Topology& topology);
void write_cluster_slots(const Topology& topology, resp::Writer& writer);
// Never lists a replica that has no redirect port, not even beside a sole master.
void write_cluster_slots_without_seeds(const Topology& topology, resp::Writer& writer);
void write_cluster_shards(const Topology& topology, resp::Writer& writer);

// From 0 to 1.
double spanning_share(const ShardLoad& load);

// CAPSTAN NODES, SHARDS, SHARD.
void write_capstan_nodes(const Topology& topology, resp::Writer& writer);
void write_capstan_shards(const Topology& topology, resp::Writer& writer);
void write_capstan_shard(const Topology& topology, const ShardStatus& shard, resp::Writer& writer);

}  // namespace capstan
