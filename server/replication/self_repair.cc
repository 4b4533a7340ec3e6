#include "server/replication/self_repair.h"

#include "server/process/log.h"

namespace capstan {

void SelfRepair::Backoff::tried(Time now) {
  constexpr Time kFirstPause = 1000 * consensus::kMillisecond;
  constexpr unsigned kMaxDoublings = 8;
  next = now + (kFirstPause << std::min(attempts++, kMaxDoublings));
}

std::vector<std::string> SelfRepair::candidates() const {
  const consensus::Group& group = member_.group();
  std::vector<std::string> nodes;
  for (const consensus::Member& voter : group.configuration().voters()) {
    if (voter.id == group.self() || services_.to_node(voter.node) == nullptr) continue;
    const consensus::Progress* const progress = group.leads() ? group.progress(voter.id) : nullptr;
    if (progress != nullptr && progress->state() != consensus::Progress::State::kReplicate) continue;
    nodes.insert(voter.id == group.leader() ? nodes.begin() : nodes.end(), voter.node);
  }
  return nodes;
}

bool SelfRepair::hand_over(Time now) {
  if (now < hand_overs_.next || !member_.serves()) return false;
  const std::vector<std::string> nodes = candidates();
  if (nodes.empty()) return false;
  const std::string& successor = nodes[hand_overs_.attempts % nodes.size()];
  if (!member_.transfer(successor, now)) return false;
  hand_overs_.tried(now);
  log_warning("shard " + std::to_string(shard_) + ": this replica is damaged, transferring leadership to " + successor);
  return true;
}

void SelfRepair::drive(Time now) {
  const lmdb_store::Keyspace& keyspace = services_.keyspace;
  if (keyspace.rebuilding()) return;
  if (!keyspace.damaged()) {
    hand_overs_ = copies_ = {};
    return;
  }
  if (member_.group().leads()) return static_cast<void>(hand_over(now));
  const bool possible = !keyspace.needs_salvage() && member_.protocol_version() >= kQuorumProtocol;
  if (!possible || now < copies_.next || member_.leader().empty()) return;
  const std::vector<std::string> nodes = candidates();
  if (nodes.empty()) return;
  if (rebuilds_.start_self_repair(nodes[copies_.attempts % nodes.size()], now)) copies_.tried(now);
}

}  // namespace capstan
