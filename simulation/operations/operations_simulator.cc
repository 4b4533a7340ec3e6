#include "simulation/operations/operations_simulator.h"

#include <algorithm>

#include "formats/feed/status_reply.h"
#include "resp/reply_items.h"
#include "server/config/value_text.h"
#include "server/node/layout_keeper.h"
#include "server/process/log.h"
#include "simulation/transaction_checks.h"

namespace capstan {
namespace {

SimulatedCluster::Options operations_options(uint64_t seed, const OperationsTable::Entry& action, bool loses_leaders) {
  struct Topology {
    unsigned nodes;
    uint32_t replicas;
    uint32_t shards;
  };
  constexpr Topology kAll[OperationsSimulator::kTopologies] = {{1, 0, 3}, {4, 3, 1}, {4, 3, 2}, {4, 3, 4}};
  const Topology& topology =
      kAll[seed % std::size(kAll) + ((loses_leaders || action.has("cluster")) && seed % std::size(kAll) == 0)];
  SimulatedCluster::Options options{
      .nodes = topology.nodes, .replicas = topology.replicas, .small_limits = false, .link_delays = 0.005};
  options.settings.shards = topology.shards;
  options.settings.io_threads = static_cast<unsigned>(Random(seed).between(1, 2));
  options.directives = {{"bulk-threshold", "8"}};
  if (action.name == "upgrade") options.first_protocol = kNewestProtocol - 1;
  if (!loses_leaders) return options;
  // A request may meet several faults in a row.
  options.directives.insert(options.directives.end(), {{"strong-timeout", "30000"}, {"stall-timeout", "200"}});
  options.slow_disks = seed % 3 == 0;
  return options;
}

}  // namespace

OperationsSimulator::OperationsSimulator(uint64_t seed, const OperationsTable& table,
                                         const OperationsTable::Entry& action, Findings& findings, bool loses_leaders)
    : random_(seed),
      action_(action),
      findings_(findings),
      loses_leaders_(loses_leaders),
      cluster_(random_.next(), operations_options(seed, action, loses_leaders), *this),
      workload_(random_.next(), table, cluster_, findings),
      survivor_(cluster_.nodes()[mix64(seed, 1) % cluster_.nodes().size()]),
      exact_workload_(seed, cluster_, survivor_, findings) {}

// Unanswered requests refer to the workload.
OperationsSimulator::~OperationsSimulator() {
  for (SimulatedNode& node : cluster_.nodes()) cluster_.crash(node);
}

// An export ends at the record that closes a shard, and a restore begins there. No loader runs in the simulator.
void OperationsSimulator::joined(const SimulatedNode& node, Shard& shard, const Record& record) {
  const lmdb_store::Keyspace& keyspace = shard.keyspace();
  if (!node.process || !record.dot.log.agreed() || keyspace.meta().rebuilding() || keyspace.meta().has_newer_rows() ||
      backup::applied_role(shard.keyspace()) == backup::TargetState::Role::kPrimary)
    return;
  const bool changes_keys =
      std::ranges::any_of(record.keys, [](const KeyEffect& key) { return key.database < kUserDatabases; });
  findings_.expect(!changes_keys && shard.lock_gate().intents().targets(std::nullopt, false).empty(),
                   "a closed shard has all its STRONG writes", node.name + " shard " + std::to_string(shard.id()));
}

// ---- time and commands

// A crash of the process loses no acknowledged write.
void OperationsSimulator::crash_sometimes() {
  if (crashed_ != nullptr && random_.chance(0.01)) {
    cluster_.start(*std::exchange(crashed_, nullptr));
  } else if (crashed_ == nullptr && sends_ && random_.chance(0.005)) {
    crashed_ = &cluster_.any_node(random_);
    cluster_.crash(*crashed_);
  }
}

// One node fails at a time, and the next fault may begin at once. A leader at the surviving node hands over.
void OperationsSimulator::lose_leaders() {
  using consensus::kMillisecond;
  if (cluster_.now() < fault_ends_) return;
  cluster_.heal();
  if (crashed_ != nullptr) cluster_.start(*std::exchange(crashed_, nullptr));
  const ShardId shard = cluster_.any_shard(random_);
  SimulatedNode* const leader = sends_ && random_.chance(0.004) ? cluster_.any_leader(shard) : nullptr;
  if (leader == nullptr) return;
  if (leader == &survivor_) {
    const CommandWords transfer{"CAPSTAN", "TRANSFER", std::to_string(shard), cluster_.any_node(random_).name};
    return cluster_.enter(survivor_).submit({++last_client_, {}, {transfer}, true}, [](const SimulatedReply&) {});
  }
  ++lost_leaders_;
  const consensus::Time duration = random_.between(1, 700) * kMillisecond;
  fault_ends_ = cluster_.now() + duration;
  // A start flushes, so after a second one the log may not reach back to the calls that were open at the first.
  const int64_t kind = random_.between(cluster_.now() < next_crash_[leader->index] ? 2 : 0, 4);
  if (kind <= 1) next_crash_[leader->index] = fault_ends_ + 2000 * kMillisecond;
  log_info("fault " + std::to_string(kind) + " at " + leader->name + ' ' + cluster_.describe());
  if (kind <= 1) cluster_.crash(*(crashed_ = leader));
  if (kind == 1) leader->disk->lose_power();
  if (kind == 2) cluster_.isolate(*leader);
  if (kind == 3) cluster_.cut(leader->index, survivor_.index);
  for (SimulatedNode& node : cluster_.nodes()) {
    if (kind == 4) cluster_.stall(*leader, node, duration);  // frozen
    if (cluster_.options().slow_disks) node.sync_time = random_.between(0, 40) * kMillisecond;
  }
  for (const auto& each : cluster_.map()->shards) cluster_.mute(*leader, each.first, kind == 4 ? duration : 0);
}

void OperationsSimulator::run_until(absl::FunctionRef<bool()> condition, const std::string& what) {
  const bool holds = cluster_.step_until([&] {
    cluster_.follow_membership();
    if (crashes_) crash_sometimes();
    if (loses_leaders_) lose_leaders();
    loses_leaders_ ? exact_workload_.step(sends_) : workload_.step(sends_);
    return condition();
  });
  CHECK(holds, action_.name + ": " + what + " does not end " + cluster_.describe());
}

void OperationsSimulator::run_for(int64_t milliseconds) {
  run_until([this, end = cluster_.now() + milliseconds * consensus::kMillisecond] { return cluster_.now() >= end; },
            "a pause");
}

std::string OperationsSimulator::call(const SimulatedNode& node, const CommandWords& command) {
  if (!node.process) return "-CLUSTERDOWN the node is down\r\n";
  std::string reply;
  cluster_.enter(node).submit({.client = ++last_client_, .commands = {command}, .is_last = true},
                              [&reply](const SimulatedReply& answer) { reply = answer.bytes; });
  run_until([&reply] { return !reply.empty(); }, command[0]);
  log_info(node.name + ": " + join_words(views_of(command)) + ": " + reply);
  return reply;
}

// `node` nullptr: any node.
std::string OperationsSimulator::insist(const SimulatedNode* node, const CommandWords& command) {
  constexpr int kMaxAttempts = 100;
  if (loses_leaders_ && node == nullptr) node = &survivor_;
  for (int attempts = 1;; ++attempts, run_for(20)) {
    std::string reply = call(node != nullptr ? *node : cluster_.any_node(random_), command);
    if (!reply.starts_with('-')) return reply;
    CHECK(attempts < kMaxAttempts, join_words(views_of(command)) + ": " + reply);
  }
}

void OperationsSimulator::on_each_node(const CommandWords& command) {
  for (const SimulatedNode& node : cluster_.nodes()) {
    insist(&node, command);
    run_for(random_.between(0, 10));
  }
}

void OperationsSimulator::play(const CommandWords& line) {
  using Self = OperationsSimulator;
  static const std::map<std::string, void (Self::*)()> kFunctions = {{"attach_restore", &Self::attach_restore},
                                                                     {"fill_disks", &Self::fill_disks},
                                                                     {"free_disks", &Self::free_disks},
                                                                     {"split", &Self::split},
                                                                     {"merge", &Self::merge},
                                                                     {"move", &Self::move},
                                                                     {"await_moves", &Self::await_moves},
                                                                     {"leave", &Self::leave},
                                                                     {"hand_over", &Self::hand_over},
                                                                     {"upgrade", &Self::upgrade}};
  const std::string& keyword = line[0];
  CommandWords rest(line.begin() + 1, line.end());
  std::ranges::replace(rest, std::string("$id"), "operator-" + std::to_string(last_client_));
  if (keyword == "covers" || keyword == "cluster" || keyword == "crashes" || keyword == "unnoticed") return;
  if (keyword == "erases") return workload_.allow_losses();
  run_for(random_.between(10, 40));
  if (keyword == "any") {
    insist(nullptr, rest);
  } else if (keyword == "each") {
    on_each_node(rest);
  } else if (keyword == "set") {
    const std::string before = array_elements(insist(nullptr, {"CONFIG", "GET", rest[0]})).at(1);
    on_each_node({"CONFIG", "SET", rest[0], rest[1]});
    run_for(random_.between(10, 40));
    on_each_node({"CONFIG", "SET", rest[0], before});
  } else {
    CHECK(keyword == "call", keyword);
    (this->*kFunctions.at(rest[0]))();
  }
}

// ---- a run

void OperationsSimulator::run() {
  constexpr size_t kLeastSteps = 8;
  constexpr uint64_t kWritesPerRound = 50;
  insist(nullptr, {"ACL", "SETUSER", "app", "on", "nopass", "allkeys", "allchannels", "+@all"});
  insist(nullptr, {"FLUSHALL"});  // all shards have leaders
  if (action_.name == "split-and-merge") exact_workload_.stop_watching();
  sends_ = true;
  constexpr unsigned kLeastLostLeaders = 5;
  for (size_t steps = 0;
       (loses_leaders_ ? lost_leaders_ < kLeastLostLeaders : steps < kLeastSteps) && findings_.violation.empty();
       steps += action_.lines.size()) {
    for (const CommandWords& line : action_.lines) play(line);
    run_until([&, enough = acknowledged() + kWritesPerRound] { return acknowledged() >= enough; },
              "the pause of writes");
  }
  sends_ = false;
  run_until(
      [this] {
        return (workload_.is_idle() && exact_workload_.is_idle() && crashed_ == nullptr) ||
               !findings_.violation.empty();
      },
      "a request");
  if (!findings_.violation.empty()) return;
  run_for(cluster_.options().replicas == 0 ? 0 : 1000);  // weak writes settle
  std::string remains;
  const bool is_clean = cluster_.step_until([&] { return (remains = find_transaction_remains(cluster_)).empty(); });
  findings_.expect(is_clean, "transactions leave nothing behind", remains);
  exact_workload_.check_messages();
  workload_.check(cluster_.nodes()[0], action_.name == "swap" ? 2 : 1);
}

// ---- the table's functions

void OperationsSimulator::attach_restore() {
  const backup::TargetState restoring{
      .role = backup::TargetState::Role::kRestore, .loader = random_.next() | 1, .loading = true, .cursors = {}};
  for (ShardId shard = 0; shard < cluster_.shards(); ++shard) {
    insist(nullptr, {"CHANGEFEED", "ATTACH", '#' + std::to_string(shard), to_bytes(backup::TargetState()),
                     to_bytes(restoring), "1"});
    run_for(random_.between(0, 20));
  }
}

void OperationsSimulator::fill_disks() {
  const double share = random_.chance(0.5) ? 1 : 0.5;
  for (SimulatedNode& node : cluster_.nodes()) {
    if (random_.chance(share)) node.disk->files().set_capacity(node.disk->files().used_bytes());
  }
  run_until([this, end = cluster_.now() + 1500 * consensus::kMillisecond] { return cluster_.now() >= end; }, "filling");
}

void OperationsSimulator::free_disks() {
  for (SimulatedNode& node : cluster_.nodes()) node.disk->files().set_capacity(UINT64_MAX);
}

void OperationsSimulator::await_moves() {
  const auto has_ended = [this](const SimulatedNode& node) {
    return !node.process || call(node, {"CAPSTAN", "MOVES"}) == "*0\r\n";
  };
  for (int polls = 0; !std::ranges::all_of(cluster_.nodes(), has_ended); ++polls, run_for(20))
    CHECK(polls < 3000, "the moves do not end " + cluster_.describe());
}

void OperationsSimulator::split() {
  const SlotRange slots = survivor_.process->node().worker(0).slot_table().slots_of(0);
  insist(nullptr, {"CAPSTAN", "SPLIT", "0", "AT", std::to_string(slots.first + slots.size() / 2)});
  await_moves();
}

void OperationsSimulator::merge() {
  const ShardId second = survivor_.process->node().worker(0).slot_table().ranges()[1].shard;
  insist(nullptr, {"CAPSTAN", "MERGE", "0", std::to_string(second)});
  await_moves();
}

void OperationsSimulator::move() {
  const ShardId shard = cluster_.any_shard(random_);
  const auto to = std::ranges::find_if(cluster_.nodes(), [shard](const auto& node) { return !node.is_home(shard); });
  insist(nullptr, {"CAPSTAN", "MOVE", std::to_string(shard), cluster_.homes(shard)[random_.below(3)]->name, to->name});
  await_moves();
}

// Only the last node leaves, and only once.
void OperationsSimulator::leave() {
  const SimulatedNode& node = cluster_.nodes().back();
  if (!node.process) return;
  insist(cluster_.nodes().data(), {"CAPSTAN", "LEAVE", node.name});
  run_until([&node] { return !node.process; }, "leaving");
}

void OperationsSimulator::hand_over() {
  for (ShardId shard = 0; shard < cluster_.shards(); ++shard) {
    if (const SimulatedNode* const leader = cluster_.any_leader(shard))
      call(*leader, {"CAPSTAN", "TRANSFER", std::to_string(shard), cluster_.homes(shard)[random_.below(3)]->name});
  }
}

void OperationsSimulator::upgrade() {
  for (SimulatedNode& node : cluster_.nodes()) {
    if (std::exchange(node.is_upgraded, true)) continue;
    cluster_.crash(node);
    run_for(random_.between(1, 50));
    cluster_.start(node);
    insist(nullptr, {"CONSISTENCY", "STRONG", "W", "ALL", "SET", "upgraded", node.name});
  }
}

}  // namespace capstan
