#include "server/replication/self_repair.h"

#include <algorithm>
#include <set>

#include "server/process/log.h"

namespace capstan {

SelfRepair::SelfRepair(ShardId shard, GroupMember& member, const GroupMember::Services& services,
                       RebuildDriver& rebuilds, uint64_t seed)
    : shard_(shard),
      member_(member),
      services_(services),
      rebuilds_(rebuilds),
      random_(seed),
      survey_(shard,
              {services.keyspace, services.to_node, [&member] { return member.wire_clock(); },
               [&member](const Clock& clock) { return is_whole(member.recovery()) && member.has_applied(clock); }},
              seed) {}

const std::string& SelfRepair::Backoff::choose(const std::vector<std::string>& nodes) const {
  if (attempts == 0) return nodes.front();
  return *std::min_element(nodes.begin(), nodes.end(), [this](const std::string& a, const std::string& b) {
    return std::pair(a <= last_node, a) < std::pair(b <= last_node, b);
  });
}

// Replicas that retried at the same moment would find each other busy every time.
void SelfRepair::Backoff::tried(const std::string& node, Time now, Random& random) {
  constexpr Time kFirstPause = 1000 * consensus::kMillisecond;
  constexpr unsigned kMaxDoublings = 8;
  const Time pause = kFirstPause << std::min(attempts++, kMaxDoublings);
  next = now + pause - static_cast<Time>(random.below(static_cast<uint64_t>(pause / 2)));
  last_node = node;
}

std::vector<std::string> SelfRepair::candidates(const std::vector<consensus::Member>& members) const {
  const consensus::Group& group = member_.group();
  std::vector<std::string> nodes;
  for (const consensus::Member& member : members) {
    if (member.id == group.self() || services_.to_node(member.node) == nullptr) continue;
    const consensus::Progress* const progress = group.leads() ? group.progress(member.id) : nullptr;
    if (progress != nullptr && progress->state() != consensus::Progress::State::kReplicate) continue;
    nodes.insert(member.id == group.leader() ? nodes.begin() : nodes.end(), member.node);
  }
  if (const auto found = std::find(nodes.begin(), nodes.end(), preferred_); found != nodes.end())
    std::iter_swap(nodes.begin(), found);
  return nodes;
}

std::vector<std::string> SelfRepair::other_nodes() const {
  const std::string_view own = member_.node_of(member_.group().self());
  std::set<std::string> nodes;
  for (const consensus::Member& member : member_.group().configuration().members()) {
    if (member.node != own) nodes.insert(member.node);
  }
  return {nodes.begin(), nodes.end()};
}

std::optional<LossSurvey::Obstacle> SelfRepair::poll_survey(LossSurvey::Copies copies, Time now) {
  constexpr Time kPreferenceInterval = 500 * consensus::kMillisecond;
  std::optional<LossSurvey::Obstacle> obstacle = survey_.poll(other_nodes(), copies, now / consensus::kMillisecond);
  if (obstacle && obstacle->kind == LossSurvey::Obstacle::Kind::kIntact && now >= next_preference_) {
    next_preference_ = now + kPreferenceInterval;
    preferred_ = obstacle->node;
    hand_overs_ = copies_ = {};
  }
  return obstacle;
}

bool SelfRepair::hand_over(Time now) {
  if (now < hand_overs_.next || !member_.serves()) return false;
  const std::vector<std::string> nodes = candidates(member_.group().configuration().voters());
  if (nodes.empty()) return false;
  const std::string& successor = hand_overs_.choose(nodes);
  if (!member_.transfer(successor, now, consensus::Group::Handover::kNecessary)) return false;
  hand_overs_.tried(successor, now, random_);
  log_warning("shard " + std::to_string(shard_) + ": this replica is damaged, transferring leadership to " + successor);
  return true;
}

void SelfRepair::drive(Time now) {
  const lmdb_store::Keyspace& keyspace = services_.keyspace;
  if (keyspace.meta().rebuilding()) return;
  if (!keyspace.damage().damaged()) {
    hand_overs_ = copies_ = {};
    preferred_.clear();
    return;
  }
  if (member_.group().leads()) return static_cast<void>(hand_over(now));
  if (keyspace.damage().needs_salvage() || now < copies_.next || member_.leader().empty()) return;
  const std::vector<std::string> nodes = candidates(member_.group().configuration().members());
  if (nodes.empty()) return;
  const std::string& source = copies_.choose(nodes);
  if (rebuilds_.start_self_repair(source, now)) copies_.tried(source, now, random_);
}

}  // namespace capstan
