#include "simulation/shard_monitor.h"

#include <algorithm>
#include <utility>

#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

// Replicas drop large receipts at different times.
consensus::OwnedEntry without_large_receipts(LogId log, consensus::OwnedEntry entry) {
  Decoder in(entry.record);
  Record record;
  CHECK(decode_record_into(log, in, record));
  std::string kept = entry.record.substr(0, entry.record.size() - in.remaining());
  for (Encoder out(kept); in.ok() && in.remaining() > 0;) {
    if (const Receipt receipt = Receipt::decode(in); !receipt.is_large) receipt.encode(out);
  }
  entry.record = std::move(kept);
  return entry;
}

}  // namespace

ShardMonitor::ShardMonitor(ShardId id, SimulatedCluster& cluster, ShardCoverage& coverage)
    : cluster_(cluster), coverage_(coverage), history_{.shard = id}, views_(cluster.nodes().size()) {
  for (const SimulatedNode* const node : cluster.homes(id)) history_.served[node->index] = {};
}

// ---- events

void ShardMonitor::joined(const SimulatedNode& node, Shard& shard, const Record& record) {
  for (const KeyEffect& effect : record.keys) {
    if (violation_.empty() && effect.database < kUserDatabases && !cluster_.keys(id()).owns(effect.key))
      violation_ = "a record writes " + std::string(effect.key) + ", a key of another shard";
  }
  record.dot.log.agreed() ? raft_advanced(node, shard) : note_weak_record(shard, record);
}

void ShardMonitor::note_weak_record(Shard& shard, const Record& record) {
  if (!shard.keyspace().meta().applied().covers(record.context)) ++coverage_.orphans;
  const auto [known, added] = history_.written.try_emplace(record.dot, SimulationHistory::WeakRecord{record.hlc.value});
  CHECK(known->second.timestamp == record.hlc.value, "a dot names two records");
  if (!added) return;
  ++coverage_.written;
  Encoder out(known->second.bytes);
  encode_record(record, out);
  for (const KeyEffect& key : record.keys) {
    auto& origins = history_.origins[std::string(key.key)];
    for (const ElementEffect& element : key.elements) origins.emplace(element.id, record.dot);
  }
}

void ShardMonitor::raft_advanced(const SimulatedNode& node, Shard& shard) {
  const GroupMember* const member = ShardProbe::member(shard);
  if (member == nullptr) {
    history_.served.erase(node.index);
    return;
  }
  const consensus::Group& group = member->group();
  ReplicaView& view = views_[node.index];
  if (std::exchange(view.peer, group.self()) != group.self()) view.commit = 0;
  for (consensus::Index index = std::max(view.commit + 1, group.log().first()); index <= group.commit(); ++index) {
    const consensus::OwnedEntry entry(group.log().entry(index));
    const auto [there, added] = history_.committed.try_emplace(index, entry);
    CHECK(there->second == entry ||
              without_large_receipts(member->log(), there->second) == without_large_receipts(member->log(), entry),
          "a committed record does not change");
    coverage_.records += added;
  }
  view.commit = group.commit();
  if (std::exchange(view.rebuilding, group.rebuilding()) && !view.rebuilding) ++coverage_.rebuilds;
  if (view.rebuilding) history_.served.erase(node.index);
}

void ShardMonitor::turned(const SimulatedNode& node) {
  if (!node.process->has_just_run(id())) return;
  coverage_.replayed += node.process->take_replayed(id());
  raft_advanced(node, node.process->shard(id()));
  const GroupMember* const member = node.member(id());
  if (member == nullptr || !node.map->shards.at(id()).expects_data_on(node.name)) {
    history_.served.erase(node.index);
    return;
  }
  const int64_t latest_ms =
      cluster_.true_wall_ms() + node.most_wall_offset_ms + Shard::GroupOptions().max_clock_skew_ms;
  CHECK(node.process->shard(id()).clock().last().ms() <= latest_ms + 1, "no clock follows another that is wrong");
  const Clock& applied = node.keyspace(id()).meta().applied();
  if (member->recovery() == RecoveryState::kReplaying) return;  // commands wait for that
  if (const auto served = history_.served.find(node.index); served != history_.served.end()) {
    CHECK(is_whole(member->recovery()), "a node serves weak commands without any other");
    CHECK(applied.covers(served->second), "a node serves all that it had applied");
  }
  if (is_whole(member->recovery())) history_.served[node.index] = applied;
  const consensus::Group& group = member->group();
  if (group.leads() && std::exchange(views_[node.index].led, group.term()) != group.term()) ++coverage_.leaders;
}

void ShardMonitor::will_crash(const SimulatedNode& node, bool power_fails) {
  const GroupMember* const member = node.member(id());
  const cluster::ShardPlacement& placed = cluster_.map()->shards.at(id());
  if (member != nullptr) {
    coverage_.crashes_in_moves += placed.phase != cluster::MovePhase::kNone;
    for (const Dot& end : member->writers().settled().without_retired()) history_.settled.merge(Clock{end});
  }
  views_[node.index].commit = 0;
  views_[node.index].rebuilding = false;
  // The replica may lose all that it has applied; a founder serves even then.
  const bool founder = member != nullptr && placed.first_voters.is_member(member->group().self());
  if (power_fails && history_.served.erase(node.index) == 1 && founder) history_.served[node.index] = {};
}

void ShardMonitor::lost_disk(const SimulatedNode& node) {
  history_.served.erase(node.index);
  coverage_.lost_replicas += node.is_home(id());
}

// ---- convergence

bool ShardMonitor::converged() const {
  const consensus::Index last = history_.committed.empty() ? 0 : history_.committed.rbegin()->first;
  bool led = false;
  for (const SimulatedNode& node : cluster_.nodes()) {
    if (!node.map) continue;
    const GroupMember* const member = node.member(id());
    if ((member != nullptr) != node.is_home(id())) return false;
    const QuorumReport quorums = node.process->shard(id()).quorums()->report();
    if (quorums.hint_bytes > 0 || quorums.recovering) return false;
    if (member == nullptr) continue;
    if (member->recovery() == RecoveryState::kTransferring || !member->votes()) return false;
    if (node.keyspace(id()).meta().applied()[member->log()] != last || member->group().log().last() != last)
      return false;
    led |= member->serves();
  }
  return led && writers_converged();
}

// Every weak record is joined everywhere, and the logs of past writers are retired.
bool ShardMonitor::writers_converged() const {
  const std::vector<SimulatedNode*>& homes = cluster_.homes(id());
  const Clock& applied = homes[0]->keyspace(id()).meta().applied();
  const auto is_accounted_for = [&](const Dot& end) {
    if (end.log.agreed() || homes[0]->member(id())->retired_writers().contains(end.log)) return true;
    return std::any_of(homes.begin(), homes.end(),
                       [&](const auto* node) { return node->member(id())->writers().identity().log == end.log; });
  };
  const Clock live = applied.without_retired();
  return std::all_of(live.begin(), live.end(), is_accounted_for) &&
         std::all_of(homes.begin(), homes.end(), [&](const auto* node) {
           return node->keyspace(id()).meta().applied() == applied &&
                  applied.covers(node->member(id())->writers().held());
         });
}

}  // namespace capstan
