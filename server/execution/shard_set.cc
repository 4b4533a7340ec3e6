#include "server/execution/shard_set.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/hash.h"
#include "server/replication/words.h"
#include "server/shard/shard_quorums.h"

namespace capstan {
namespace {

// The log R of a shard is another one in every cluster that was founded.
LogId log_of(const cluster::Nodes& nodes, const cluster::Document& document, ShardId shard) {
  std::string text = nodes.cluster_name;
  for (const cluster::Founder& founder : document.founders)
    text += ' ' + founder.node + ' ' + std::to_string(founder.life);
  return LogId{LogId::kAgreedBit | hash64(text, shard)};
}

consensus::Configuration first_voters(const cluster::Document& document, const std::vector<std::string>& replicas) {
  std::vector<consensus::Member> voters;
  for (const cluster::Founder& founder : document.founders) {
    if (std::find(replicas.begin(), replicas.end(), founder.node) == replicas.end()) continue;
    voters.push_back({founder.life, founder.node});
  }
  return consensus::Configuration(std::move(voters));
}

}  // namespace

void ShardSet::add(std::unique_ptr<Shard> shard) {
  if (by_id_.size() <= shard->id()) by_id_.resize(shard->id() + 1);
  by_id_[shard->id()].shard = shard.get();
  shards_.push_back(std::move(shard));
}

// ---- placement and leaders

Result<> ShardSet::set_placement(std::shared_ptr<const cluster::ReplicaPlacement> placement) {
  CHECK(!placement_);
  placement_ = std::move(placement);
  for (const auto& shard : shards_) {
    if (Result<> started = shard->start_quorums(preference_list(shard->id())); !started) return started;
  }
  configure_quorums();
  return {};
}

// A start after a crash in the middle creates the remaining replicas.
Result<> ShardSet::bootstrap(const cluster::Document& document, consensus::PeerId self) {
  auto placed = std::make_shared<const cluster::ReplicaPlacement>(document, host_.turn.settings().shards);
  for (const auto& shard : shards_) {
    if (shard->founded_as()) continue;
    const LogId log = log_of(host_.nodes(), document, shard->id());
    if (!placed->holds(host_.nodes().me, shard->id())) {
      shard->set_log(log);
      continue;
    }
    Result<> founded = shard->found(self, log, first_voters(document, placed->replicas(shard->id())));
    if (!founded) return founded;
  }
  return set_placement(std::move(placed));
}

PreferenceList ShardSet::preference_list(ShardId id) const {
  std::vector<PreferenceList::Member> members;
  for (const auto* const names : {&placement_->replicas(id), &placement_->fallbacks(id)}) {
    for (const std::string& name : *names) {
      const cluster::Node* const node = host_.nodes().find(name);
      members.push_back({name, std::string(node != nullptr ? node->data_centre() : "")});
    }
  }
  // Nodes that were added to the configuration after the bootstrap are not on the ring.
  for (const cluster::Node& node : host_.nodes().all) {
    const auto is_node = [&node](const PreferenceList::Member& member) { return member.name == node.name; };
    if (std::none_of(members.begin(), members.end(), is_node))
      members.push_back({node.name, std::string(node.data_centre())});
  }
  return {std::move(members), replicas(), host_.nodes().me};
}

void ShardSet::configure_quorums() {
  if (!placement_) return;
  const Settings& settings = host_.turn.settings();
  for (const auto& shard : shards_) {
    shard->quorums()->configure({settings.eventual_write_quorum, settings.sloppy, settings.hint_limit / settings.shards,
                                 settings.append_fsync == Fsync::kAlways});
  }
}

uint32_t ShardSet::replicas() const {
  if (placement_) return static_cast<uint32_t>(placement_->replicas(0).size());
  const std::optional<cluster::Nodes>& nodes = host_.turn.settings().cluster;
  return nodes ? std::min(nodes->replicas, static_cast<uint32_t>(nodes->all.size())) : 1;
}

bool ShardSet::leads(ShardId id) const {
  const GroupMember* const member = (*this)[id].member();
  return member != nullptr && member->group().leads();
}

std::string_view ShardSet::leader_of(ShardId id) const {
  if (const GroupMember* const member = (*this)[id].member()) return member->leader();
  const std::optional<unsigned> node = by_id_[id].announced_leader;
  return node ? std::string_view(host_.nodes().all[*node].name) : std::string_view();
}

std::optional<unsigned> ShardSet::leader_elsewhere(ShardId id) const {
  if (leads(id)) return std::nullopt;
  const std::optional<unsigned> node = host_.find_node(leader_of(id));
  return node && host_.peers.connected(*node) ? node : std::nullopt;
}

std::string_view ShardSet::current_leader(ShardId id) const {
  const bool known = (*this)[id].member() != nullptr || by_id_[id].announcement_holds;
  return known && (leads(id) || leader_elsewhere(id)) ? leader_of(id) : std::string_view();
}

bool ShardSet::leader_is_new(ShardId id) const {
  const GroupMember* const member = (*this)[id].member();
  return member != nullptr && member->group().leader() != by_id_[id].group.leader;
}

bool ShardSet::hear_leader(unsigned node, ShardId id, consensus::Term term) {
  Entry& entry = by_id_[id];
  if (term == 0 && entry.announced_leader == node) entry.announcement_holds = false;
  if (term == 0 || term < entry.announced_term || entry.shard->member() != nullptr) return false;
  entry.announced_leader = node;
  entry.announced_term = term;
  entry.announcement_holds = true;
  return true;
}

// A node without a replica has no other way to learn the leader.
void ShardSet::announce(ShardId id, unsigned node) {
  if (!placement_ || placement_->holds(host_.nodes().all[node].name, id) || !host_.peers.connected(node)) return;
  MessageWriter message(host_.peers.to_peer(node));
  message.word(kLeadsMessage);
  message.word("1");
  message.number(id);
  message.number(by_id_[id].group.serves ? by_id_[id].group.term : 0);
}

ShardStatus ShardSet::status(const Shard& shard) const {
  ShardStatus status = shard.status();
  if (!held_elsewhere(shard.id())) return status;
  status.leader = current_leader(shard.id());
  status.last_leader = leader_of(shard.id());
  status.term = by_id_[shard.id()].announced_term;
  for (const std::string& node : placement_->replicas(shard.id())) status.replicas.push_back({.node = node});
  return status;
}

// ---- other nodes

void ShardSet::peer_connected(unsigned node) {
  const std::string& name = host_.nodes().all[node].name;
  for (const auto& shard : shards_) {
    if (GroupMember* const member = shard->member()) member->peer_connected(name, boot_ns());
    if (placement_) shard->quorums()->set_connected(name, true);
    if (by_id_[shard->id()].group.serves) announce(shard->id(), node);
  }
}

void ShardSet::peer_lost(unsigned node) {
  const std::string& name = host_.nodes().all[node].name;
  for (const auto& shard : shards_) {
    if (GroupMember* const member = shard->member()) member->peer_lost(name, boot_ns());
    if (placement_) shard->quorums()->set_connected(name, false);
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

// The time is read here: after the message came (consensus/group.h).
void ShardSet::receive_raft(unsigned node, ShardId id, const consensus::Message& message) {
  if (GroupMember* const member = (*this)[id].member())
    member->receive(host_.nodes().all[node].name, message, boot_ns());
}

// A node that comes and goes leads nothing.
bool ShardSet::has_stable_link(unsigned node) const {
  constexpr int64_t kStableMs = 5000;
  return incarnations_[node] != consensus::kNoPeer &&
         host_.turn.monotonic_now_ms() - connected_since_ms_[node] > kStableMs;
}

bool ShardSet::mend_groups() {
  if (!placement_ || shards_.empty()) return false;
  std::vector<std::string> names;
  names.reserve(host_.nodes().all.size());
  for (const cluster::Node& node : host_.nodes().all) names.push_back(node.name);
  incarnations_.resize(names.size(), consensus::kNoPeer);
  bool votes = true;
  for (const auto& shard : shards_) {
    GroupMember* const member = shard->member();
    if (member == nullptr) {
      votes = votes && !placement_->holds(host_.nodes().me, shard->id());
      continue;
    }
    votes = votes && member->votes();
    member->mend_membership(names, incarnations_, boot_ns());
    if (host_.turn.monotonic_now_ms() < by_id_[shard->id()].keep_until_ms) continue;
    const std::string& preferred = placement_->replicas(shard->id()).front();
    const std::optional<unsigned> node = host_.find_node(preferred);
    if (node && has_stable_link(*node)) member->prefer_leader(preferred, boot_ns());
  }
  return votes;
}

// ---- the loop

void ShardSet::end_group_turns(consensus::Time now) {
  for (const auto& shard : shards_) {
    GroupMember* const member = shard->member();
    if (member == nullptr) continue;
    member->group().tick(now);
    member->end_turn(now);
  }
}

bool ShardSet::journal_advanced(consensus::Time now, const Listener& listener) {
  bool changed = false;
  for (const auto& shard : shards_) {
    if (shard->member() != nullptr) changed |= advance_group(*shard, now, listener);
    if (placement_) shard->quorums()->flush(now / consensus::kMillisecond);
  }
  return changed;
}

bool ShardSet::advance_group(Shard& shard, consensus::Time now, const Listener& listener) {
  GroupMember& member = *shard.member();
  member.journal_advanced(now);
  member.end_turn(now);  // entries that became durable may commit, and acknowledgements waited for them
  const consensus::Group& group = member.group();
  GroupView& view = by_id_[shard.id()].group;
  const GroupView before = std::exchange(
      view, {group.leader(), group.term(), member.serves(), shard.keyspace().applied(), group.heard_at()});
  const bool new_term = view.term != before.term;
  if (new_term || (before.serves && !view.serves)) listener.stopped_serving(shard.id());
  if (view.leader != consensus::kNoPeer && view.leader != before.leader) {
    // An election begins after a whole election timeout without a leader; a leader hands over at once.
    const consensus::Time silence = group.election_timeout_min() / 2;
    listener.new_leader(shard.id(), now - silence > before.heard_at);
  }
  if (view.serves ? new_term || !before.serves : before.serves && shard.protocol_version() >= kQuorumProtocol) {
    for (unsigned node = 0; node < host_.nodes().all.size(); ++node) announce(shard.id(), node);
  }
  return view != before;
}

bool ShardSet::awaits_sync(Role role) const {
  return std::any_of(shards_.begin(), shards_.end(), [role](const auto& shard) {
    const GroupMember* const member = shard->member();
    return member != nullptr && member->awaits_sync() && (role == Role::kAny || !member->group().leads());
  });
}

consensus::Time ShardSet::next_deadline() const {
  consensus::Time next = INT64_MAX;
  for (const auto& shard : shards_) {
    if (const GroupMember* const member = shard->member()) next = std::min(next, member->next_deadline());
    const int64_t quorum_ms = placement_ ? shard->quorums()->deadline_ms() : INT64_MAX;
    if (quorum_ms != INT64_MAX) next = std::min(next, quorum_ms * consensus::kMillisecond);
  }
  return next;
}

void ShardSet::retire_groups() {
  for (const auto& shard : shards_) {
    if (GroupMember* const member = shard->member()) member->retire();
  }
}

}  // namespace capstan
