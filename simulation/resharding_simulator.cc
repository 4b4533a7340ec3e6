#include "simulation/resharding_simulator.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "server/process/log.h"
#include "server/shard/quorums/shard_quorums.h"
#include "simulation/group_simulator.h"
#include "simulation/transaction_checks.h"

namespace capstan {
namespace {

std::vector<ShardKeys> workload_ranges() {
  const SlotTable table = SlotTable::even(8);
  std::vector<ShardKeys> ranges;
  for (const SlotTable::Range& range : table.ranges()) ranges.emplace_back(range.slots);
  return ranges;
}

SimulatedCluster::Options resharding_options(uint64_t seed, const ReshardingSimulator::Plan& plan) {
  const std::vector<ClusterShape>& shapes = plan.shapes;
  SimulatedCluster::Options options = GroupSimulator::options_of(seed);
  options.nodes = std::ranges::max(shapes, {}, &ClusterShape::last_node).last_node;
  options.founders = shapes[0].last_node;
  options.settings.shards = shapes[0].shards;
  options.replicas = 3;
  options.elastic = true;
  if (plan.fault) options.failure_detection = 1;  // so that blind writes begin at once
  options.link_delays = 0.002;
  options.small_limits = seed % 4 == 0;
  return options;
}

}  // namespace

std::string ReshardingStatistics::describe() const {
  return fmt::format(
      "{} splits, {} merges, {} and {} cancelled, {} beside moves, {} attempts given up\n"
      "{} aimed faults ({} crashes and {} kinds by moment), {} others, {} lost disks\n"
      "transactions: {} committed, {} unknown, {} refused, {} retried, {} repeated\n"
      "writes: {} LOCAL, {} EVENTUAL, {} STRONG; {} blind, {} DEL, {} FLUSHDB, {} paused; {} LOCAL reads\n"
      "{} loop iterations in {} ms; trace {:016x}\n",
      splits, merges, cancelled_splits, cancelled_merges, beside_moves, failed_attempts, faults.aimed,
      faults.crashes.size(), faults.kinds.size(), faults.random, faults.lost_disks, transactions.committed,
      transactions.unknown, transactions.refused, transactions.retried, transactions.repeated, writes.local,
      writes.eventual, writes.strong, writes.blind, writes.deletes, writes.flushes, writes.paused, writes.local_reads,
      turns, milliseconds, trace);
}

ReshardingSimulator::ReshardingSimulator(uint64_t seed, Plan plan, ReshardingStatistics& statistics)
    : random_(seed),
      plan_(std::move(plan)),
      statistics_(statistics),
      ranges_(workload_ranges()),
      cluster_(random_.next(), resharding_options(seed, plan_), *this) {}

// Unanswered requests refer to the workloads.
ReshardingSimulator::~ReshardingSimulator() {
  for (SimulatedNode& node : cluster_.nodes()) cluster_.crash(node);
}

// ---- under faults

std::string ReshardingSimulator::violation() const {
  return transactions_.violation().empty() ? writes_.violation() : transactions_.violation();
}

void ReshardingSimulator::count_transfers() {
  using enum cluster::TransferPhase;
  const std::optional<cluster::SlotTransfer>& now = cluster_.map()->layout.transfer;
  if (now == transfer_) return;
  const std::optional<cluster::SlotTransfer> before = std::exchange(transfer_, now);
  phase_began_ = cluster_.now();
  log_info(fmt::format("{} ms: {}", cluster_.now() / consensus::kMillisecond,
                       now ? describe_transfer(*now) : "the transfer has ended"));
  if (!now) return;
  if (now->phase == kErasing) ++(now->merges ? statistics_.merges : statistics_.splits);
  if (now->phase == kCancelling) ++(now->merges ? statistics_.cancelled_merges : statistics_.cancelled_splits);
  statistics_.failed_attempts += now->phase == kCopying && now->attempt > 0;
  statistics_.beside_moves += !before && cluster_.map()->has_work();
}

// Most of the load falls into the first moments of each phase, which keeps a run short.
void ReshardingSimulator::run_clients() {
  const bool is_busy = transfer_ && cluster_.now() - phase_began_ < 40 * consensus::kMillisecond;
  if (random_.chance(is_busy ? 0.3 : 0.01)) {
    transactions_.step();
  } else {
    transactions_.finish();
  }
  if (random_.chance(is_busy ? 0.3 : 0.01)) writes_.send();
  if (const SimulatedNode* const victim = faults_.draw_victim()) writes_.send(victim);
}

std::string ReshardingSimulator::reach(const ClusterShape& shape) {
  const consensus::Time deadline = cluster_.now() + 300'000 * consensus::kMillisecond;
  operator_.set_goal(shape);
  while (!operator_.done() && violation().empty()) {
    if (cluster_.now() > deadline) return "the cluster does not reach its shape " + cluster_.describe();
    run_clients();
    operator_.step();
    faults_.step();
    cluster_.step(true);
    count_transfers();
  }
  return violation();
}

// ---- after healing

bool ReshardingSimulator::has_converged(ShardId shard) {
  const SimulatedNode& first = *cluster_.homes(shard)[0];
  const auto is_current = [&](const SimulatedNode& node) {
    if (!node.map) return true;
    const QuorumReport quorums = node.process->shard(shard).quorums()->report();
    const GroupMember* const member = node.member(shard);
    if (quorums.hint_bytes > 0 || quorums.recovering || (member != nullptr) != node.is_home(shard)) return false;
    if (member == nullptr) return true;
    const Clock& applied = node.keyspace(shard).meta().applied();
    return member->recovery() != RecoveryState::kTransferring && applied == first.keyspace(shard).meta().applied() &&
           applied.covers(member->writers().held()) && applied[member->log()] == member->group().log().last();
  };
  return std::ranges::all_of(cluster_.nodes(), is_current) && cluster_.any_leader(shard) != nullptr;
}

// It includes that the retired shards are deleted.
bool ReshardingSimulator::has_converged() {
  const cluster::ClusterMap& map = *cluster_.map();
  const auto is_idle = [&map](const SimulatedNode& node) {
    if (!node.map) return true;
    return node.map->epoch == map.epoch && !node.process->has_waiting_tasks() &&
           node.process->shards().size() == map.shards.size();
  };
  const auto is_done = [&](const auto& each) {
    return !map.layout.is_retired(each.first) && has_converged(each.first);
  };
  return std::ranges::all_of(cluster_.nodes(), is_idle) && std::ranges::all_of(map.shards, is_done);
}

std::string ReshardingSimulator::heal() {
  transactions_.finish();
  faults_.end();
  if (!cluster_.step_until([this] { return transactions_.finish() && writes_.finished(); }))
    return "a request gets no result after healing " + cluster_.describe();
  std::string remains;
  if (cluster_.step_until([&] { return has_converged() && (remains = find_transaction_remains(cluster_)).empty(); }))
    return violation();
  return (remains.empty() ? "the nodes do not converge" : remains) + " after healing " + cluster_.describe();
}

std::string ReshardingSimulator::check_replicas() {
  for (const auto& [shard, entry] : cluster_.map()->layout.shards) {
    const std::vector<MerkleLeaf> leaves = cluster_.homes(shard)[0]->keyspace(shard).slots().merkle_leaves();
    for (const MerkleLeaf& leaf : leaves) {
      if (bucket_database(leaf.bucket) < kUserDatabases && !entry.slots.contains(bucket_slot(leaf.bucket)))
        return fmt::format("shard {} has a key in slot {}, which it does not own", shard, bucket_slot(leaf.bucket));
    }
    for (const SimulatedNode* const node : cluster_.homes(shard)) {
      if (node->keyspace(shard).slots().merkle_leaves() != leaves)
        return fmt::format("the replica of shard {} at {} differs from another", shard, node->name);
    }
  }
  return {};
}

std::string ReshardingSimulator::check_history() {
  std::string wrong = writes_.check();
  if (!wrong.empty()) return wrong;
  const FinalValues values = transactions_.read_final_values();
  wrong = check_transactions(transactions_.history(), values, static_cast<uint32_t>(ranges_.size()));
  return wrong.empty() ? check_acknowledged_weak_writes(transactions_.history(), transactions_.weak_writes(), values)
                       : wrong;
}

// A lost write often leaves a stray key too, and says more about its cause.
std::string ReshardingSimulator::run() {
  const consensus::Time begin = cluster_.now();
  transactions_.set_up();
  writes_.set_up();
  std::string wrong = heal();
  for (size_t i = 1; i < plan_.shapes.size() && wrong.empty(); ++i) {
    wrong = reach(plan_.shapes[i]);
    if (wrong.empty()) wrong = heal();
    if (!wrong.empty()) break;
    const std::string in_replicas = check_replicas();
    if (!in_replicas.empty() || i + 1 == plan_.shapes.size()) wrong = check_history();
    if (wrong.empty()) wrong = in_replicas;
  }
  statistics_.milliseconds += static_cast<uint64_t>((cluster_.now() - begin) / consensus::kMillisecond);
  statistics_.trace = mix64(statistics_.trace, cluster_.trace());
  return wrong;
}

}  // namespace capstan
