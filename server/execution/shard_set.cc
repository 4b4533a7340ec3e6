#include "server/execution/shard_set.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

consensus::Time deadline_of(Shard& shard) {
  const int64_t quorum_ms = shard.quorums() != nullptr ? shard.quorums()->deadline_ms() : INT64_MAX;
  return std::min(shard.driver().next_deadline(),
                  quorum_ms == INT64_MAX ? INT64_MAX : quorum_ms * consensus::kMillisecond);
}

}  // namespace

std::string closed_shard_error(ShardId id) {
  return "TRYAGAIN shard " + std::to_string(id) + " is not open on this node";
}

void ShardSet::add(std::unique_ptr<Shard> shard) {
  if (by_id_.size() <= shard->id()) by_id_.resize(shard->id() + 1);
  by_id_[shard->id()].shard = shard.get();
  by_id_[shard->id()].accepts = true;
  activity_.add(shard->id());
  shards_.push_back(std::move(shard));
}

std::unique_ptr<Shard> ShardSet::remove(ShardId id) {
  by_id_[id] = {};
  activity_.remove(id);
  const auto found = std::ranges::find(shards_, id, &Shard::id);
  std::unique_ptr<Shard> removed = std::move(*found);
  shards_.erase(found);
  return removed;
}

// ---- placement and leaders

const cluster::ShardPlacement* ShardSet::placement_of(ShardId id) const {
  return placement_ && placement_->shards.contains(id) ? &placement_->shards.at(id) : nullptr;
}

bool ShardSet::lacks_majority(ShardId id) const {
  const cluster::ShardPlacement* const placed = placement_of(id);
  if (placed == nullptr) return false;
  const auto has_majority = [this](const cluster::ReplicaSet& replicas) {
    int balance = 0;
    for (const cluster::PlacedReplica& replica : replicas) {
      const std::optional<unsigned> node = host_.find_node(replica.node);
      // The link of a frozen node stays open.
      const bool is_reached =
          replica.node == host_.nodes().me || (node && host_.peers.connected(*node) && !host_.peers.is_dead(*node));
      if (replica.voter) balance += is_reached ? 1 : -1;
    }
    return balance > 0;
  };
  return !has_majority(placed->replicas) && !has_majority(placed->next);
}

Result<> ShardSet::adopt_map(cluster::MapSnapshot map, consensus::PeerId disk) {
  if (!placement_ || placement_->nodes != map->nodes)
    ring_.emplace(std::vector<cluster::Node>(map->nodes.begin(), map->nodes.end()));
  const cluster::MapSnapshot before = std::exchange(placement_, std::move(map));
  disk_ = disk;
  next_follow_ms_ = 0;
  replicas_ = 0;
  commit_quorum_ = UINT32_MAX;
  for (const auto& [id, placed] : placement_->shards) {
    replicas_ = std::max(
        replicas_, static_cast<uint32_t>(std::max({placed.replicas.size(), placed.next.size(), placed.target.size()})));
    commit_quorum_ = std::min(commit_quorum_, placed.commit_quorum());
  }
  for (const auto& shard : *this) {
    const ShardId id = shard->id();
    if (placement_of(id) == nullptr) continue;
    // A node may have missed the announcement of a new shard's leader, because it had not opened the shard yet.
    const std::optional<cluster::SlotTransfer>& transfer = placement_->layout.transfer;
    const bool is_new = transfer && !transfer->merges && transfer->target == id;
    if (before && before->shards.contains(id) && before->shards.at(id) == *placement_of(id) &&
        before->nodes == placement_->nodes && !is_new)
      continue;
    if (Result<> applied = apply_map(*shard); !applied) return applied;
  }
  configure_quorums();
  return {};
}

Result<> ShardSet::place_added(Shard& shard) {
  if (!placement_) return {};
  if (placement_of(shard.id()) == nullptr) return Error{ErrorCode::kNotFound, "the cluster map does not name it"};
  if (Result<> applied = apply_map(shard); !applied) return applied;
  configure_quorums();
  return {};
}

Result<> ShardSet::apply_map(Shard& shard) {
  Entry& entry = by_id_[shard.id()];
  const cluster::ShardPlacement& placed = placement_->shards.at(shard.id());
  if (!entry.replica) entry.replica = std::make_unique<LocalReplica>(shard, host_.nodes().me, disk_);
  // After a full disk, or any error during a move, follow_map() tries again.
  const Result<bool> created = entry.replica->create_if_missing(placed);
  if (!created && placed.expects_data_on(host_.nodes().me)) {
    if (created.error().code != ErrorCode::kFull) return created.error();
    log_warning("shard " + std::to_string(shard.id()) + " cannot create its replica yet: " + created.error().message);
  }
  if (Result<> done = place(shard); !done) return done;
  // After --force-new-cluster the terms may be lower than the removed leader's.
  if (entry.announced_leader && host_.nodes().all[*entry.announced_leader].removed) entry.announced_term = 0;
  for (unsigned node = 0; entry.group.serves && node < host_.nodes().all.size(); ++node) announce(shard.id(), node);
  return {};
}

Result<> ShardSet::place(Shard& shard) {
  Entry& entry = by_id_[shard.id()];
  const cluster::ShardPlacement& placed = placement_->shards.at(shard.id());
  PreferenceList nodes = preference_list(shard.id());
  entry.home = nodes.is_home(nodes.self());
  entry.coordinators = cluster::nearest_first(host_.nodes(), placed.coordinators());
  entry.replica->update_coordination(placed);
  if (shard.replica().exists())
    shard.control().set_moving_in(placed.phase == cluster::MovePhase::kCopying && !entry.home);
  return shard.set_preference_list(std::move(nodes));
}

PreferenceList ShardSet::preference_list(ShardId id) const {
  const cluster::ShardPlacement& placed = placement_->shards.at(id);
  std::vector<PreferenceList::Member> members;
  for (const std::string& name : placed.homes()) {
    const cluster::Node* const node = host_.nodes().find(name);
    PreferenceList::Member& home = members.emplace_back();
    // Until this node has created its replica, that counts as unreachable.
    if (name != host_.nodes().me || by_id_[id].replica->exists(placed)) home.name = name;
    if (node != nullptr) home.data_centre = node->data_centre();
    if (replica_on(placed.replicas, name) == nullptr) home.part = PreferenceList::Part::kNew;
    if (placed.has_joint_quorums() && replica_on(placed.next, name) == nullptr) home.part = PreferenceList::Part::kOld;
  }
  const auto homes = static_cast<uint32_t>(members.size());
  for (const std::string& name : ring_->preference_list(placement_->layout.ring_place(id), placement_->nodes.size())) {
    if (std::none_of(members.begin(), members.begin() + homes, [&](const auto& home) { return home.name == name; }))
      members.push_back({name, std::string(placement_->find(name)->data_centre())});
  }
  return {std::move(members), homes, host_.nodes().me};
}

std::optional<cluster::NodeProgress> ShardSet::follow_map(absl::FunctionRef<bool(ShardId)> has_pending_replies) {
  constexpr int64_t kMovingIntervalMs = 5;
  constexpr int64_t kIdleIntervalMs = 100;
  if (!placement_ || host_.turn.monotonic_now_ms() < next_follow_ms_) return std::nullopt;
  cluster::NodeProgress progress{placement_->epoch, placement_->find(host_.nodes().me)->leaving};
  for (const auto& shard : *this) {
    if (placement_of(shard->id()) != nullptr) follow_placement(*shard, !has_pending_replies(shard->id()), progress);
  }
  next_follow_ms_ = host_.turn.monotonic_now_ms() + (progress.keys.empty() ? kIdleIntervalMs : kMovingIntervalMs);
  if (progress == progress_) return std::nullopt;
  return progress_ = std::move(progress);
}

void ShardSet::follow_placement(Shard& shard, bool idle, cluster::NodeProgress& progress) {
  Entry& entry = by_id_[shard.id()];
  const cluster::ShardPlacement& placed = placement_->shards.at(shard.id());
  if (idle && entry.replica->delete_if_obsolete(placed)) entry.group = {};
  if (const Result<bool> created = entry.replica->create_if_missing(placed); created && *created)
    CHECK(place(shard).ok());
  progress.drained = progress.drained && idle && !shard.replica().exists() && shard.quorums()->report().hint_bytes == 0;
  if (placed.phase == cluster::MovePhase::kNone || !shard.replica().exists()) return;
  mend_membership(shard);
  if (entry.replica->advance(placed, idle, boot_ns())) progress.completed[shard.id()] = placed.phase_epoch;
  for (Database database = 0; database < kUserDatabases; ++database)
    progress.keys[shard.id()] += shard.keyspace().slots().keys(database);
}

// A node that leaves, or becomes a home replica, must first get rid of its hints.
void ShardSet::configure_quorums() {
  if (!placement_) return;
  const Settings& settings = host_.turn.settings();
  const std::string& me = host_.nodes().me;
  for (const auto& shard : *this) {
    if (placement_of(shard->id()) == nullptr) continue;
    const cluster::ShardPlacement& placed = *placement_of(shard->id());
    const bool takes_hints = !placement_->find(me)->leaving && placed.find(me) == nullptr;
    shard->quorums()->configure({settings.eventual_write_quorum, settings.sloppy,
                                 takes_hints ? settings.hint_limit / placement_->shards.size() : 0,
                                 settings.append_fsync == Fsync::kAlways});
  }
}

uint32_t ShardSet::replicas() const {
  if (placement_) return replicas_;
  const std::optional<cluster::Nodes>& nodes = host_.turn.settings().cluster;
  return nodes ? std::min(nodes->replicas, static_cast<uint32_t>(nodes->all.size())) : 1;
}

bool ShardSet::leads(ShardId id) const { return is_open(id) && by_id_[id].shard->replica().leads(); }

std::string_view ShardSet::leader_of(ShardId id) const {
  const ReplicaView replica = by_id_[id].shard->replica();
  if (replica.exists() && !held_elsewhere(id)) return replica.leader();
  const std::optional<unsigned> node = by_id_[id].announced_leader;
  return node ? std::string_view(host_.nodes().all[*node].name) : std::string_view();
}

std::optional<unsigned> ShardSet::leader_elsewhere(ShardId id) const {
  if (leads(id)) return std::nullopt;
  const std::optional<unsigned> node =
      held_elsewhere(id) ? by_id_[id].announced_leader : host_.find_node(leader_of(id));
  return node && !host_.nodes().all[*node].removed && host_.peers.connected(*node) ? node : std::nullopt;
}

std::string_view ShardSet::current_leader(ShardId id) const {
  const bool known = !held_elsewhere(id) || by_id_[id].announcement_holds;
  return known && (leads(id) || leader_elsewhere(id)) ? leader_of(id) : std::string_view();
}

int64_t ShardSet::round_trip_ms(ShardId id) const {
  if (!is_open(id) || !peek(id).replica().exists()) return 0;
  return peek(id).replica().raft().round_trip() / consensus::kMillisecond;
}

consensus::Term ShardSet::term_of(ShardId id) const {
  const ReplicaView replica = by_id_[id].shard->replica();
  return replica.exists() && !held_elsewhere(id) ? replica.raft().term() : by_id_[id].announced_term;
}

bool ShardSet::leader_is_new(ShardId id) const {
  const ReplicaView replica = (*this)[id].replica();
  return replica.exists() &&
         (replica.raft().leader() != by_id_[id].group.leader || replica.raft().term() != by_id_[id].group.term);
}

bool ShardSet::hear_leader(unsigned node, ShardId id, consensus::Term term) {
  if (find(id) == nullptr) return false;
  Entry& entry = by_id_[id];
  if (term == 0 && entry.announced_leader == node) entry.announcement_holds = false;
  if (term == 0 || term < entry.announced_term) return false;
  entry.announced_leader = node;
  entry.announced_term = term;
  entry.announcement_holds = true;
  return !entry.home;
}

// A node without a replica has no other way to learn the leader. One whose replica moves away will need it. All nodes
// learn here that a leader is stepping down, and so will still answer their calls (Forwarder).
void ShardSet::announce(ShardId id, unsigned node) {
  if (placement_of(id) == nullptr || !host_.peers.connected(node)) return;
  send_fields(&host_.peers.to_peer(node), kLeadsMessage, "1", id, by_id_[id].group.serves ? by_id_[id].group.term : 0);
}

ShardStatus ShardSet::status(const Shard& shard) const {
  ShardStatus status = shard.status();
  if (placement_of(shard.id()) == nullptr) return status;
  if (const LocalReplica* const local = by_id_[shard.id()].replica.get())
    status.catching_up = local->is_catching_up(placement_->shards.at(shard.id()), boot_ns());
  if (!held_elsewhere(shard.id())) return status;
  status.leader = current_leader(shard.id());
  status.last_leader = leader_of(shard.id());
  status.term = by_id_[shard.id()].announced_term;
  status.replicas.clear();
  for (const cluster::PlacedReplica& replica : placement_->shards.at(shard.id()).replicas)
    status.replicas.push_back({.node = replica.node, .voter = replica.voter});
  return status;
}

// ---- other nodes

void ShardSet::peer_connected(unsigned node) {
  const std::string& name = host_.nodes().all[node].name;
  for (const auto& shard : *this) {
    shard->driver().set_connected(name, true, boot_ns());
    if (shard->quorums() != nullptr) shard->quorums()->set_connected(name, true);
    if (by_id_[shard->id()].group.serves) announce(shard->id(), node);
  }
}

void ShardSet::peer_lost(unsigned node) {
  const std::string& name = host_.nodes().all[node].name;
  for (const auto& shard : *this) {
    shard->driver().set_connected(name, false, boot_ns());
    if (shard->quorums() != nullptr) shard->quorums()->set_connected(name, false);
    hear_leader(node, shard->id(), 0);
  }
}

void ShardSet::set_incarnation(unsigned node, consensus::PeerId peer) {
  incarnations_.resize(host_.nodes().all.size(), consensus::kNoPeer);
  connected_since_ms_.resize(incarnations_.size());
  incarnations_[node] = peer;
  connected_since_ms_[node] = host_.turn.monotonic_now_ms();
}

resp::OutputBuffer* ShardSet::to_node(std::string_view name) const {
  const std::optional<unsigned> node = host_.find_node(name);
  return node && host_.peers.connected(*node) ? &host_.peers.to_peer(*node) : nullptr;
}

resp::OutputBuffer* ShardSet::to_node_urgently(std::string_view name) const {
  const std::optional<unsigned> node = host_.find_node(name);
  return node && host_.peers.connected(*node) ? &host_.peers.to_peer_urgently(*node) : nullptr;
}

cluster::OutgoingBytes& ShardSet::to_node_sharing(std::string_view name) const {
  return host_.peers.buffer_for(host_.find_node(name).value()).outgoing();
}

// The time is read here: after the message came (consensus/group.h).
void ShardSet::receive_raft(unsigned node, ShardId id, const consensus::Message& message) {
  if (find(id) != nullptr) (*this)[id].driver().receive(host_.nodes().all[node].name, message, boot_ns());
}

// A node that comes and goes leads nothing.
// A restarted node may have a new address, and DNS caches commonly keep the old one for 30 seconds.
bool ShardSet::is_reachable_again(unsigned node, NodeFilter has_host_name) const {
  constexpr int64_t kStableMs = 5000, kResolvableMs = 35'000;
  if (incarnations_[node] == consensus::kNoPeer) return false;
  const int64_t connected_ms = host_.turn.monotonic_now_ms() - connected_since_ms_[node];
  return connected_ms > kResolvableMs || (connected_ms > kStableMs && !has_host_name(host_.nodes().all[node].name));
}

void ShardSet::mend_membership(Shard& shard) {
  const auto disk_of = [this](std::string_view name) {
    if (name == host_.nodes().me) return disk_;
    const std::optional<unsigned> node = host_.find_node(name);
    return node && *node < incarnations_.size() ? incarnations_[*node] : consensus::kNoPeer;
  };
  shard.control().mend_membership(placement_->shards.at(shard.id()), disk_of, boot_ns());
}

bool ShardSet::mend_groups(NodeFilter has_host_name) {
  if (!placement_ || shards_.empty()) return false;
  incarnations_.resize(host_.nodes().all.size(), consensus::kNoPeer);
  bool votes = true;
  for (const auto& shard : *this) {
    if (placement_of(shard->id()) == nullptr) continue;
    const cluster::ShardPlacement& placed = *placement_of(shard->id());
    const cluster::PlacedReplica* const own = replica_on(placed.target, host_.nodes().me);
    if (own != nullptr && own->voter) votes = votes && shard->replica().votes();
    if (!shard->replica().exists()) continue;
    mend_membership(*shard);
    if (host_.turn.monotonic_now_ms() < by_id_[shard->id()].keep_until_ms) continue;
    const std::string& preferred = placed.target.front().node;
    const std::optional<unsigned> node = host_.find_node(preferred);
    if (node && placed.at_target() && is_reachable_again(*node, has_host_name))
      shard->control().prefer_leader(preferred, boot_ns());
  }
  return votes;
}

// ---- the loop

// A Raft group must be ticked about once per heartbeat.
void ShardSet::wake_due() {
  constexpr int64_t kMaxIntervalMs = 10;
  if (shards_.size() < 2) return wake_all();
  activity_.wake_due(boot_ns(),
                     std::min(kMaxIntervalMs, host_.turn.settings().heartbeat_ms / 2) * consensus::kMillisecond);
}

void ShardSet::end_visit(Shard& shard, bool has_more) {
  if (has_more || shards_.size() < 2 || shard.must_be_polled()) wake(shard.id());
  activity_.set_passive(shard.id(), held_elsewhere(shard.id()) && !shard.replica().exists());
  activity_.end_visit(shard.id(), shard.journal().end(), [&shard] { return deadline_of(shard); });
}

void ShardSet::end_group_turns(consensus::Time now) {
  for_each_awake([&](Shard& shard) {
    activity_.begin_visit(shard.id());
    shard.driver().tick(now);
    shard.driver().add_sync_demand(sync_demand_);
  });
}

bool ShardSet::journal_advanced(consensus::Time now, const Listener& listener) {
  bool changed = false;
  if (!shards_.empty()) activity_.note_synced(shards_.front()->journal().synced());
  for_each_awake([&](Shard& shard) {
    if (shard.replica().exists()) changed |= advance_group(shard, now, listener);
    if (shard.quorums() != nullptr) shard.quorums()->flush(now / consensus::kMillisecond);
  });
  return changed;
}

bool ShardSet::advance_group(Shard& shard, consensus::Time now, const Listener& listener) {
  shard.driver().journal_advanced(now);
  shard.driver().add_sync_demand(sync_demand_);
  if (shard.driver().awaits_sync()) activity_.await_sync(shard.id());
  const consensus::Group& group = shard.replica().raft();
  GroupView& view = by_id_[shard.id()].group;
  const GroupView before =
      std::exchange(view, {group.leader(), group.term(), shard.serves(Level::kStrong),
                           shard.keyspace().meta().applied(), group.heard_at(), shard.replica().leads_with_backlog()});
  const bool new_term = view.term != before.term;
  if (new_term || (before.serves && !view.serves)) listener.stopped_serving(shard.id());
  if (view.leader != consensus::kNoPeer && (view.leader != before.leader || new_term)) {
    const consensus::Time silence = group.election_timeout_min() / 2;
    listener.new_leader(shard.id(), now - silence > before.heard_at);
  }
  if (view.serves ? new_term || !before.serves : before.serves) {
    for (unsigned node = 0; node < host_.nodes().all.size(); ++node) announce(shard.id(), node);
  }
  return view != before;
}

consensus::Time ShardSet::next_deadline() const {
  consensus::Time next = activity_.next_deadline();
  for_each_awake([&next](Shard& shard) { next = std::min(next, deadline_of(shard)); });
  return next;
}

void ShardSet::retire_groups() {
  for (const auto& shard : *this) {
    if (shard->replica().exists()) shard->control().retire();
  }
}

}  // namespace capstan
