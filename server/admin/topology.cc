#include "server/admin/topology.h"

#include <algorithm>
#include <array>
#include <cmath>

#include "base/check.h"
#include "cluster/net/address.h"

namespace capstan {
namespace {

std::string range_text(const SlotRange& range) {
  const std::string first = std::to_string(range.first);
  return range.first == range.last() ? first : first + "-" + std::to_string(range.last());
}

size_t count_masters(const Topology& topology) {
  return static_cast<size_t>(std::count_if(topology.members().begin(), topology.members().end(),
                                           [](const auto& member) { return !member.leads.empty(); }));
}

void write_field(resp::Writer& writer, std::string_view name, std::string_view value) {
  writer.bulk(name);
  writer.bulk(value);
}
void write_number(resp::Writer& writer, std::string_view name, uint64_t value) {
  writer.bulk(name);
  writer.integer(static_cast<int64_t>(value));
}
void write_truth(resp::Writer& writer, std::string_view name, bool value) {
  writer.bulk(name);
  writer.boolean(value);
}
void write_name_or_null(resp::Writer& writer, std::string_view name, std::string_view value) {
  writer.bulk(name);
  if (value.empty()) {
    writer.null();
  } else {
    writer.bulk(value);
  }
}

// Four fields, which are null until a replica has reported.
void write_load(resp::Writer& writer, const std::optional<ShardLoad>& known) {
  const ShardLoad load = known.value_or(ShardLoad());
  const std::pair<std::string_view, uint64_t> fields[] = {
      {"keys", load.keys},
      {"bytes", load.bytes},
      {"commands-per-second", load.commands},
      {"spanning-percent", static_cast<uint64_t>(std::lround(100 * spanning_share(load)))}};
  for (const auto& [name, value] : fields)
    known ? write_number(writer, name, value) : write_name_or_null(writer, name, "");
}

// Shard ids need not follow the slots.
std::vector<const ShardStatus*> in_slot_order(const Topology& topology) {
  std::vector<const ShardStatus*> shards;
  for (const SlotTable::Range& range : topology.slot_table().ranges()) {
    if (const ShardStatus* const shard = topology.shard(range.shard)) shards.push_back(shard);
  }
  return shards;
}

}  // namespace

Topology::Topology(const cluster::Nodes* nodes, SlotTable table, std::vector<ShardStatus> shards,
                   const std::vector<bool>& connected, const std::vector<bool>& dead)
    : nodes_(nodes), table_(std::move(table)), shards_(std::move(shards)) {
  std::erase_if(shards_, [this](const ShardStatus& shard) { return !table_.contains(shard.id); });
  std::sort(shards_.begin(), shards_.end(), [](const auto& a, const auto& b) { return a.id < b.id; });
  if (nodes == nullptr) return;
  for (const cluster::Node& node : nodes->all) {
    if (node.removed) continue;
    members_.push_back(
        {.node = &node, .id = node_id(nodes->cluster_name, node.name), .address = {node.host, node.port}});
  }
  std::sort(members_.begin(), members_.end(), [](const auto& a, const auto& b) { return a.node->name < b.node->name; });
  self_ = find(nodes->me);
  CHECK(self_ != nullptr);
  for (const ShardStatus& shard : shards_) place_shard(shard);
  find_failing(connected);
  find_failed(dead);
  choose_stand_ins();
  choose_masters();
}

size_t Topology::index_of(std::string_view name) const {
  const auto found = std::lower_bound(members_.begin(), members_.end(), name,
                                      [](const Member& member, auto wanted) { return member.node->name < wanted; });
  const bool there = found != members_.end() && found->node->name == name;
  return there ? static_cast<size_t>(found - members_.begin()) : members_.size();
}

const Topology::Member* Topology::find(std::string_view name) const {
  const size_t index = index_of(name);
  return index < members_.size() ? &members_[index] : nullptr;
}

void Topology::place_shard(const ShardStatus& shard) {
  const size_t leader = index_of(shard.leader);
  if (leader < members_.size()) {
    members_[leader].leads.push_back(shard.id);
    members_[leader].epoch = std::max(members_[leader].epoch, shard.term);
  } else if (const size_t last = index_of(shard.last_leader); last < members_.size()) {
    members_[last].led.push_back(shard.id);
  }
  for (const ReplicaStatus& replica : shard.replicas) {
    const size_t member = index_of(replica.node);
    if (member == members_.size() || member == leader) continue;
    std::vector<ShardId>& follows = members_[member].follows;
    if (follows.empty() || follows.back() != shard.id) follows.push_back(shard.id);
  }
}

void Topology::find_failing(const std::vector<bool>& connected) {
  std::vector<char> answers(members_.size(), 0);
  for (const ShardStatus& shard : shards_) {
    if (!shard.leads) continue;
    for (const ReplicaStatus& replica : shard.replicas) {
      const size_t member = index_of(replica.node);
      if (member == members_.size() || &members_[member] == self_) continue;
      members_[member].failing = true;
      answers[member] |= replica.active;
    }
  }
  for (size_t i = 0; i < members_.size(); ++i) {
    // Of a leader that does not answer any more, its followers forget that it is one.
    if (answers[i] != 0 || !members_[i].leads.empty()) members_[i].failing = false;
    const auto number = static_cast<size_t>(members_[i].node - nodes_->all.data());
    if (number < connected.size() && !connected[number] && &members_[i] != self_) members_[i].failing = true;
  }
}

void Topology::find_failed(const std::vector<bool>& dead) {
  for (Member& member : members_) {
    const auto number = static_cast<size_t>(member.node - nodes_->all.data());
    member.has_failed = number < dead.size() && dead[number] && &member != self_;
    member.failing |= member.has_failed;
  }
  // A node that is cut off declares all others dead.
  if (2 * static_cast<size_t>(std::ranges::count_if(members_, &Member::failing)) < members_.size()) return;
  for (Member& member : members_) member.has_failed = false;
}

// Any node takes any command, or redirects it once it knows the leader.
void Topology::choose_stand_ins() {
  for (const ShardStatus& shard : shards_) {
    if (find(shard.leader) != nullptr || find(shard.last_leader) != nullptr) continue;
    const std::vector<Holder> all = holders(shard);
    const auto useful = std::ranges::find_if(all, [](const Holder& holder) { return !holder.member->failing; });
    const Member& chosen = useful != all.end() ? *useful->member : *self_;
    members_[index_of(chosen.node->name)].stands_in.push_back(shard.id);
  }
}

const Topology::Member& Topology::owner(const ShardStatus& shard) const {
  if (const Member* const known = leader(shard) != nullptr ? leader(shard) : find(shard.last_leader)) return *known;
  return *std::ranges::find_if(members_,
                               [&](const Member& member) { return std::ranges::contains(member.stands_in, shard.id); });
}

void Topology::choose_masters() {
  for (Member& member : members_) {
    if (!member.replicates()) continue;
    for (const ShardId id : member.follows) {
      member.master = leader(*shard(id));
      if (member.master != nullptr) break;
    }
    if (member.master != nullptr) member.epoch = member.master->epoch;
  }
}

const ShardStatus* Topology::shard(ShardId id) const {
  const auto found = std::lower_bound(shards_.begin(), shards_.end(), id,
                                      [](const ShardStatus& shard, ShardId wanted) { return shard.id < wanted; });
  return found == shards_.end() || found->id != id ? nullptr : &*found;
}

const Topology::Member* Topology::leader(const ShardStatus& shard) const { return find(shard.leader); }

// Of itself a node knows it, and as a leader of the others; of the leader it knows what is committed, which is as much
// as the leader has at least.
consensus::Index Topology::offset(const ShardStatus& shard, const ReplicaStatus& replica, const Member& member) const {
  if (&member == self_) return shard.last;
  if (shard.leads) return replica.match;
  return replica.node == shard.leader ? shard.commit : 0;
}

std::vector<Topology::Holder> Topology::holders(const ShardStatus& shard) const {
  std::vector<Holder> holders;
  for (const ReplicaStatus& replica : shard.replicas) {
    const Member* const member = find(replica.node);
    if (member == nullptr) continue;
    const bool known = shard.leads || member == self_;
    const Holder holder{member, replica.node == shard.leader, known && replica.rebuilding,
                        offset(shard, replica, *member), replica.voter};
    const auto earlier =
        std::find_if(holders.begin(), holders.end(), [member](const Holder& other) { return other.member == member; });
    if (earlier == holders.end()) {
      holders.push_back(holder);
    } else if (replica.active) {
      *earlier = holder;
    }
  }
  std::sort(holders.begin(), holders.end(),
            [](const Holder& a, const Holder& b) { return a.leads != b.leads ? a.leads : a.member < b.member; });
  return holders;
}

bool Topology::lacks_redirect_ports() const {
  return shards_.size() > 1 && std::ranges::any_of(members_, [](const Member& member) {
           return member.owns_slots() && member.address.redirect_port == 0;
         });
}

Topology Topology::with_one_master() const {
  std::vector<ShardStatus> shards;
  for (const ShardStatus& shard : shards_) {
    ShardStatus& copy = shards.emplace_back(shards_.front());
    copy.id = shard.id;
    for (const Member& member : members_) {
      if (!std::ranges::contains(copy.replicas, member.node->name, &ReplicaStatus::node))
        copy.replicas.push_back({.node = member.node->name, .active = true});
    }
  }
  std::vector<bool> connected(nodes_->all.size());
  std::vector<bool> dead(nodes_->all.size());
  for (const Member& member : members_) {
    const auto number = static_cast<size_t>(member.node - nodes_->all.data());
    connected[number] = !member.failing;
    dead[number] = member.has_failed;
  }
  Topology shown(nodes_, table_, std::move(shards), connected, dead);
  for (size_t i = 0; i < members_.size(); ++i) {
    shown.members_[i].address = members_[i].address;
    shown.members_[i].address.redirect_port = 0;
  }
  return shown;
}

namespace {

void add_followers(const Topology& topology, const ShardStatus& shard, std::vector<Replication::Follower>& followers) {
  for (const Topology::Holder& holder : topology.holders(shard)) {
    if (holder.member == &topology.self() || holder.member->failing) continue;
    const auto known = std::find_if(followers.begin(), followers.end(),
                                    [&](const auto& follower) { return follower.member == holder.member; });
    Replication::Follower& follower = known == followers.end() ? followers.emplace_back() : *known;
    follower.member = holder.member;
    follower.offset += holder.offset;
    follower.rebuilding |= holder.rebuilding;
  }
}

const Topology::Member* first_leader(const Topology& topology) {
  const ShardStatus* const shard = topology.shard(0);
  return shard == nullptr ? nullptr : topology.leader(*shard);
}

// A leader that is cut off may step down only after its successor has been announced.
bool is_unheard_leader(const Topology& topology) {
  const auto is_unheard = [&topology](ShardId id) {
    int balance = 0;
    for (const ReplicaStatus& replica : topology.shard(id)->replicas) {
      if (replica.voter) balance += replica.active || replica.node == topology.self().node->name ? 1 : -1;
    }
    return balance <= 0;
  };
  return !topology.self().leads.empty() && std::ranges::all_of(topology.self().leads, is_unheard);
}

bool reports_primary(const Topology& topology, ReportedRole role) {
  const Topology::Member& self = topology.self();
  if (role == ReportedRole::kPrimary) return true;
  if (role == ReportedRole::kOwn) return !self.replicates();
  if (is_unheard_leader(topology)) return false;
  if (role == ReportedRole::kSolePrimary) return first_leader(topology) == &self;
  if (!self.replicates() || self.master != nullptr) return true;
  // An election is no reason to turn a client away, unless this node has lost the leadership or the majority.
  const auto failing = std::ranges::count_if(topology.members(), &Topology::Member::failing);
  return self.led.empty() && 2 * static_cast<size_t>(failing) < topology.members().size();
}

void follow(const Topology& topology, const ShardStatus& shard, Replication& replication) {
  if (topology.leader(shard) != replication.master) return;
  // A replica with a new disk is missing from the members that it knows, so none of them is marked as rebuilding.
  replication.rebuilding |= shard.rebuilt_keys.has_value();
  for (const Topology::Holder& holder : topology.holders(shard)) {
    if (holder.member != &topology.self()) continue;
    replication.offset += holder.offset;
    replication.rebuilding |= holder.rebuilding;
  }
}

}  // namespace

Replication replication_of(const Topology& topology, ReportedRole role) {
  Replication replication;
  if (!topology.clustered()) return replication;
  replication.leads = reports_primary(topology, role);
  replication.master = role == ReportedRole::kSolePrimary ? first_leader(topology) : topology.self().master;
  if (replication.master == &topology.self()) replication.master = nullptr;
  for (const ShardStatus& shard : topology.shards()) {
    if (!replication.leads) {
      follow(topology, shard, replication);
    } else if (shard.leads) {
      replication.offset += shard.last;
      add_followers(topology, shard, replication.followers);
    }
  }
  std::sort(replication.followers.begin(), replication.followers.end(),
            [](const auto& a, const auto& b) { return a.member < b.member; });
  return replication;
}

void write_reported_role(const Topology& topology, ReportedRole role, resp::Writer& writer) {
  const Replication replication = replication_of(topology, role);
  if (replication.leads) {
    writer.array(3);
    writer.bulk("master");
    writer.integer(static_cast<int64_t>(replication.offset));
    writer.array(replication.followers.size());
    for (const Replication::Follower& follower : replication.followers) {
      writer.array(3);
      writer.bulk(follower.member->address.host);
      writer.bulk(std::to_string(follower.member->address.port));
      writer.bulk(std::to_string(follower.offset));
    }
    return;
  }
  const bool connected = replication.master != nullptr;
  writer.array(5);
  writer.bulk("slave");
  writer.bulk(connected ? std::string_view(replication.master->address.host) : "");
  writer.integer(connected ? replication.master->address.port : 0);
  writer.bulk(connected ? "connected" : "connect");
  writer.integer(connected ? static_cast<int64_t>(replication.offset) : -1);
}

// ---- CLUSTER

// Without Redis' message counters.
std::string cluster_info_text(const Topology& topology) {
  uint64_t assigned = 0;
  uint64_t with_leader = 0;
  consensus::Term epoch = 0;
  for (const ShardStatus& shard : topology.shards()) {
    const SlotRange range = topology.slot_table().slots_of(shard.id);
    const uint64_t slots = range.size();
    assigned += slots;
    const Topology::Member* const leader = topology.leader(shard);
    if (leader != nullptr && !leader->failing) with_leader += slots;
    epoch = std::max(epoch, shard.term);
  }
  std::string text;
  const auto field = [&text](std::string_view name, std::string_view value) {
    text.append("cluster_").append(name).append(":").append(value).append("\r\n");
  };
  field("state", with_leader == kSlots ? "ok" : "fail");
  field("slots_assigned", std::to_string(assigned));
  field("slots_ok", std::to_string(with_leader));
  field("slots_pfail", "0");
  field("slots_fail", std::to_string(assigned - with_leader));
  field("known_nodes", std::to_string(topology.members().size()));
  field("size", std::to_string(count_masters(topology)));
  field("current_epoch", std::to_string(epoch));
  field("my_epoch", std::to_string(topology.self().epoch));
  return text;
}

// A line per node: id, address, flags, master, when it was pinged and when it answered (it is not: 0), epoch, link,
// slots. Where the configuration names a host, the name stands in the address' place: clients connect to what is there.
std::string cluster_nodes_text(const Topology& topology) {
  std::string text;
  for (const Topology::Member& member : topology.members()) {
    const cluster::Node& node = *member.node;
    const bool replica = member.replicates() && !member.owns_slots();
    text.append(member.id).append(" ").append(member.address.host).append(":");
    text.append(std::to_string(member.address.port_for_cluster_clients()));
    text.append("@").append(std::to_string(node.cluster_port)).append(" ");
    if (&member == &topology.self()) text.append("myself,");
    text.append(replica ? "slave" : "master").append(member.has_failed ? ",fail " : member.failing ? ",fail? " : " ");
    text.append(replica && member.master != nullptr ? std::string_view(member.master->id) : "-").append(" 0 0 ");
    text.append(std::to_string(member.epoch)).append(member.failing ? " disconnected" : " connected");
    for (const auto* const shards : {&member.leads, &member.led, &member.stands_in}) {
      for (const ShardId shard : *shards) text.append(" ").append(range_text(topology.slot_table().slots_of(shard)));
    }
    text.append("\n");
  }
  return text;
}

namespace {

// As Redis: whom nobody should ask now is left out; but without a leader somebody has to come first.
std::vector<Topology::Holder> useful_holders(const Topology& topology, const ShardStatus& shard) {
  std::vector<Topology::Holder> holders = topology.holders(shard);
  std::erase_if(holders,
                [](const auto& holder) { return !holder.leads && (holder.rebuilding || holder.member->failing); });
  if (holders.empty()) holders.push_back({&topology.self()});
  return holders;
}

// Clients give each node one role, so a master is never listed as another shard's replica. A replica without a
// redirect port never sends a client back to the leader, so it is listed only `as_seeds`: redis-py forgets all nodes
// that are not listed, and would not survive the loss of a sole master.
std::vector<Topology::Holder> advertised(std::vector<Topology::Holder> holders, bool as_seeds) {
  const auto hidden = [as_seeds](const Topology::Holder& holder) {
    return !holder.member->replicates() || (holder.member->address.redirect_port == 0 && !as_seeds);
  };
  if (!holders.empty()) holders.erase(std::remove_if(holders.begin() + 1, holders.end(), hidden), holders.end());
  return holders;
}

void write_shard_node(const Topology::Holder& holder, resp::Writer& writer) {
  const ClientAddress& node = holder.member->address;
  const bool named = !cluster::is_ip_address(node.host);
  writer.map(7 + (named ? 1 : 0) + (node.tls ? 1 : 0));
  write_field(writer, "id", holder.member->id);
  write_number(writer, "port", node.port_for_cluster_clients());
  if (node.tls) write_number(writer, "tls-port", node.port_for_cluster_clients());
  write_field(writer, "ip", named ? std::string_view() : node.host);
  write_field(writer, "endpoint", node.host);
  if (named) write_field(writer, "hostname", node.host);
  write_field(writer, "role", holder.leads ? "master" : "replica");
  write_number(writer, "replication-offset", holder.offset);
  write_field(writer, "health", holder.member->failing ? "failed" : holder.rebuilding ? "loading" : "online");
}

// An entry of CLUSTER SHARDS.
struct ShardsOfMaster {
  const Topology::Member* master = nullptr;
  std::vector<SlotRange> ranges;
  std::vector<Topology::Holder> holders;
};

// The shard's owner comes first, as its master. The owners of other shards are left out.
std::vector<Topology::Holder> owner_and_replicas(const Topology& topology, const ShardStatus& shard) {
  const Topology::Member& owner = topology.owner(shard);
  std::vector<Topology::Holder> listed{{&owner}};
  for (const Topology::Holder& holder : topology.holders(shard)) {
    if (holder.member == &owner) {
      listed.front() = holder;
    } else if (!holder.member->owns_slots()) {
      listed.push_back(holder);
    }
  }
  listed.front().leads = true;
  return listed;
}

// Clients keep only the first entry that names a node, so each master has one.
std::vector<ShardsOfMaster> shards_by_master(const Topology& topology) {
  std::vector<ShardsOfMaster> entries;
  const bool as_seeds = count_masters(topology) < 2;
  for (const ShardStatus* const shard : in_slot_order(topology)) {
    const Topology::Member* const master = &topology.owner(*shard);
    auto entry = std::ranges::find(entries, master, &ShardsOfMaster::master);
    if (entry == entries.end()) entry = entries.insert(entry, ShardsOfMaster{master});
    entry->ranges.push_back(topology.slot_table().slots_of(shard->id));
    for (const Topology::Holder& holder : advertised(owner_and_replicas(topology, *shard), as_seeds)) {
      const auto known = std::ranges::find(entry->holders, holder.member, &Topology::Holder::member);
      if (known == entry->holders.end()) {
        entry->holders.push_back(holder);
      } else {
        known->offset += holder.offset;
        known->rebuilding |= holder.rebuilding;
      }
    }
  }
  return entries;
}

void write_slot_owner(const Topology::Member& member, uint16_t port, resp::Writer& writer) {
  writer.array(4);
  writer.bulk(member.address.host);
  writer.integer(port);
  writer.bulk(member.id);
  writer.map(0);
}

void write_slot_ranges(const Topology& topology, bool as_seeds, resp::Writer& writer) {
  const size_t start = writer.position();
  size_t ranges = 0;
  for (const ShardStatus* const shard : in_slot_order(topology)) {
    const std::vector<Topology::Holder> holders = advertised(useful_holders(topology, *shard), as_seeds);
    const SlotRange range = topology.slot_table().slots_of(shard->id);
    ++ranges;
    writer.array(2 + holders.size());
    writer.integer(range.first);
    writer.integer(range.last());
    for (const Topology::Holder& holder : holders)
      write_slot_owner(*holder.member, holder.member->address.port_for_cluster_clients(), writer);
  }
  writer.array_at(start, ranges);
}

}  // namespace

void write_cluster_slots(const Topology& topology, resp::Writer& writer) {
  write_slot_ranges(topology, count_masters(topology) < 2, writer);
}

void write_cluster_slots_without_seeds(const Topology& topology, resp::Writer& writer) {
  write_slot_ranges(topology, false, writer);
}

void write_cluster_shards(const Topology& topology, resp::Writer& writer) {
  const std::vector<ShardsOfMaster> entries = shards_by_master(topology);
  writer.array(entries.size());
  for (const auto& [master, ranges, holders] : entries) {
    writer.map(2);
    writer.bulk("slots");
    writer.array(2 * ranges.size());
    for (const SlotRange& range : ranges) {
      writer.integer(range.first);
      writer.integer(range.last());
    }
    writer.bulk("nodes");
    writer.array(holders.size());
    for (const Topology::Holder& holder : holders) write_shard_node(holder, writer);
  }
}

// ---- CAPSTAN

double spanning_share(const ShardLoad& load) {
  if (load.commands == 0) return 0;
  return std::min(1.0, static_cast<double>(load.spanning_commands) / static_cast<double>(load.commands));
}

void write_capstan_nodes(const Topology& topology, resp::Writer& writer) {
  writer.array(topology.members().size());
  for (const Topology::Member& member : topology.members()) {
    const cluster::Node& node = *member.node;
    writer.map(9);
    write_field(writer, "name", node.name);
    write_field(writer, "id", member.id);
    write_field(writer, "address", cluster::host_and_port(member.address.host, member.address.port));
    write_number(writer, "cluster-port", node.cluster_port);
    write_name_or_null(writer, "zone", node.zone);
    write_truth(writer, "myself", &member == &topology.self());
    write_field(writer, "health", member.failing ? "failed" : "online");
    write_number(writer, "leads", member.leads.size());
    write_number(writer, "follows", member.follows.size());
  }
}

void write_capstan_shards(const Topology& topology, resp::Writer& writer) {
  writer.array(topology.shards().size());
  for (const ShardStatus& shard : topology.shards()) {
    writer.map(11);
    write_number(writer, "id", shard.id);
    write_field(writer, "slots", range_text(topology.slot_table().slots_of(shard.id)));
    write_name_or_null(writer, "leader", shard.leader);
    write_truth(writer, "leads", shard.leads);
    write_number(writer, "term", shard.term);
    writer.bulk("replicas");
    writer.array(shard.replicas.size());
    for (const ReplicaStatus& replica : shard.replicas) writer.bulk(replica.node);
    write_truth(writer, "catching-up", shard.catching_up);
    write_load(writer, shard.load);
  }
}

void write_capstan_shard(const Topology& topology, const ShardStatus& shard, resp::Writer& writer) {
  writer.map(shard.rebuilt_keys ? 16 : 15);
  write_number(writer, "id", shard.id);
  write_field(writer, "slots", range_text(topology.slot_table().slots_of(shard.id)));
  write_name_or_null(writer, "leader", shard.leader);
  write_truth(writer, "leads", shard.leads);
  write_truth(writer, "serves", shard.serves);
  write_number(writer, "term", shard.term);
  write_number(writer, "commit", shard.commit);
  write_number(writer, "applied", shard.applied);
  write_number(writer, "first", shard.first);
  write_number(writer, "last", shard.last);
  write_number(writer, "log-bytes", shard.log_bytes);
  if (shard.rebuilt_keys) write_number(writer, "rebuilt-keys", *shard.rebuilt_keys);
  writer.bulk("replicas");
  writer.array(shard.replicas.size());
  for (const ReplicaStatus& replica : shard.replicas) {
    // What only the leader knows of its followers, only the leader says.
    writer.map(shard.leads ? 6 : 3);
    write_field(writer, "node", replica.node);
    write_field(writer, "peer", std::to_string(replica.peer));
    write_truth(writer, "voter", replica.voter);
    if (!shard.leads) continue;
    write_number(writer, "match", replica.match);
    write_truth(writer, "active", replica.active);
    write_truth(writer, "rebuilding", replica.rebuilding);
  }
  writer.bulk("writers");
  writer.array(shard.writers.size());
  for (const WriterStatus& its : shard.writers) {
    writer.map(4);
    write_field(writer, "id", std::to_string(its.log.value));
    write_field(writer, "node", its.node);
    write_number(writer, "records", its.applied);
    write_truth(writer, "retired", its.retired);
  }
  write_number(writer, "backlog-bytes", shard.backlog_bytes);
  write_truth(writer, "catching-up", shard.catching_up);
}

}  // namespace capstan
