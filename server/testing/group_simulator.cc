#include "server/testing/group_simulator.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "server/process/log.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/testing/simulation_checks.h"

namespace capstan {

using consensus::Index;
using consensus::kMillisecond;

SimulatedCluster::Options GroupSimulator::options_of(uint64_t seed) {
  constexpr std::pair<unsigned, uint32_t> kShapes[] = {{5, 5}, {3, 3}, {5, 3}, {3, 3}, {4, 3}};
  constexpr double kFailureDetection[] = {1, 1, 0.02, 0.001};
  const auto [nodes, replicas] = kShapes[seed % std::size(kShapes)];
  Random random(~seed);
  SimulatedCluster::Options options{nodes, replicas};
  options.failure_detection = kFailureDetection[random.below(std::size(kFailureDetection))];
  options.settings.strong_timeout_ms = 2000;
  options.settings.sloppy = random.chance(0.85);
  if (random.chance(0.3)) options.settings.append_fsync = Fsync::kAlways;
  if (random.chance(0.2)) options.settings.hint_limit = 4096;
  return options;
}

GroupSimulator::GroupSimulator(uint64_t seed, SimulatedCluster::Options options, bool weak, Statistics& statistics)
    : random_(seed),
      weak_(weak),
      statistics_(statistics),
      views_(options.nodes),
      source_(random_, seed % 2 == 0),
      cluster_(random_.next(), std::move(options), *this),
      quorum_workload_(random_.next(), cluster_, history_, statistics),
      membership_(~seed, cluster_) {
  for (const SimulatedNode* const node : cluster_.homes()) history_.served[node->index] = {};
}

// Unanswered requests refer to the workloads.
GroupSimulator::~GroupSimulator() {
  for (SimulatedNode& node : cluster_.nodes()) cluster_.crash(node);
}

// ---- observing the replicas

// Each STRONG operation has a connection of its own, whose id is the operation's number.
void GroupSimulator::evaluated(const SimulatedNode& node, Shard& shard, uint64_t client, std::string_view reply) {
  if (client > history_.operations.size()) return;
  Operation& operation = history_.operations[client - 1];
  SimulationHistory::Attempt& attempt = operation.attempts[node.index];
  if (attempt.replies.size() == operation.commands.size()) attempt = {};
  attempt.replies.emplace_back(reply);
  if (attempt.replies.size() < operation.commands.size()) return;
  const GroupMember& member = *shard.member();
  Evaluation& evaluation = shard.last_evaluation();
  const bool timed_out = reply == "*-1\r\n" && operation.commands.size() == 1 &&
                         (find_command(operation.commands[0][0])->flags & kBlocking) != 0;
  const bool saw_uncommitted = timed_out || evaluation.saw_pending() || evaluation.saw_unsettled();
  attempt.position = saw_uncommitted ? member.group().log().last() : member.group().commit();
  attempt.entry.term = member.group().term();
  attempt.wrote = !timed_out && !evaluation.effects().empty();
  if (!attempt.wrote) return;
  const Record& record = shard.last_record();
  attempt.position = record.dot.number;
  Encoder out(attempt.entry.record);
  encode_record(record, member.retired_writers().shorten(record.context), out);
  // A read may be repeated even if it has written the resolution of a conflict.
  const auto writes = [](const CommandWords& words) { return (find_command(words[0])->flags & kWrite) != 0; };
  if (std::none_of(operation.commands.begin(), operation.commands.end(), writes)) return;
  CHECK(!operation.wrote, "a write is proposed once");
  static_cast<SimulationHistory::Attempt&>(operation) = attempt;
}

void GroupSimulator::blocked(uint64_t client) {
  history_.operations[client - 1].blocked = true;
  ++statistics_.blocked;
}

void GroupSimulator::joined(Shard& shard, const Record& record) {
  if (!shard.keyspace().meta().applied().covers(record.context)) ++statistics_.orphans;
  const auto [known, added] = history_.written.try_emplace(record.dot, SimulationHistory::WeakRecord{record.hlc.value});
  CHECK(known->second.timestamp == record.hlc.value, "a dot names two records");
  if (!added) return;
  ++statistics_.written;
  Encoder out(known->second.bytes);
  encode_record(record, out);
  for (const KeyEffect& key : record.keys) {
    auto& origins = history_.origins[std::string(key.key)];
    for (const ElementEffect& element : key.elements) origins.emplace(element.id, record.dot);
  }
}

// An entry that is committed at one replica is the same at all others.
void GroupSimulator::raft_advanced(const SimulatedNode& node, Shard& shard) {
  if (shard.member() == nullptr) {
    history_.served.erase(node.index);
    return;
  }
  const consensus::Group& group = shard.member()->group();
  ReplicaView& view = views_[node.index];
  if (std::exchange(view.peer, group.self()) != group.self()) view.commit = 0;
  for (Index index = std::max(view.commit + 1, group.log().first()); index <= group.commit(); ++index) {
    const consensus::OwnedEntry entry(group.log().entry(index));
    const auto [there, added] = history_.committed.try_emplace(index, entry);
    CHECK(there->second == entry, "a committed record does not change");
    statistics_.records += added;
  }
  view.commit = group.commit();
  if (std::exchange(view.rebuilding, group.rebuilding()) && !view.rebuilding) ++statistics_.rebuilds;
  if (view.rebuilding) history_.served.erase(node.index);
}

// Only a rebuild stops a replica from serving, and its state never goes back.
void GroupSimulator::turned(const SimulatedNode& node) {
  ++statistics_.turns;
  raft_advanced(node, node.process->shard());
  if (node.member() == nullptr || !node.map->shards[0].expects_data_on(node.name)) {
    history_.served.erase(node.index);
    return;
  }
  const GroupMember& member = *node.member();
  ReplicaView& view = views_[node.index];
  const int64_t latest_ms =
      cluster_.true_wall_ms() + view.most_wall_offset_ms + Shard::GroupOptions().max_clock_skew_ms;
  CHECK(node.process->shard().clock().last().ms() <= latest_ms + 1, "no clock follows another that is wrong");
  if (const auto served = history_.served.find(node.index); served != history_.served.end()) {
    CHECK(member.whole(), "a node serves weak commands without any other");
    CHECK(node.keyspace().meta().applied().covers(served->second), "a node serves all that it had applied");
  }
  if (member.whole()) history_.served[node.index] = node.keyspace().meta().applied();
  if (member.group().leads() && std::exchange(view.led, member.group().term()) != member.group().term())
    ++statistics_.leaders;
}

// ---- faults

void GroupSimulator::trace(const std::string& event) const {
  log_info(std::to_string(cluster_.now() / kMillisecond) + " ms: " + event);
}

void GroupSimulator::crash(SimulatedNode& node, bool power_fails) {
  trace(node.name + (power_fails ? " loses power " : " crashes ") + cluster_.describe());
  const bool has_replica = node.member() != nullptr;
  const bool founder = has_replica && cluster_.map()->shards[0].first_voters.is_member(node.member()->group().self());
  statistics_.crashes_in_moves += has_replica && cluster_.map()->shards[0].phase != cluster::MovePhase::kNone;
  if (has_replica) {
    for (const Dot& end : node.member()->writers().settled().without_retired()) history_.settled.merge(Clock{end});
  }
  cluster_.crash(node);
  views_[node.index].commit = 0;
  views_[node.index].rebuilding = false;
  quorum_workload_.node_crashed(
      node, power_fails && has_replica && cluster_.options().settings.append_fsync != Fsync::kAlways);
  ++statistics_.crashes;
  if (!power_fails) return;
  node.disk->lose_power();
  // It may have lost all that it had applied; a founder serves even then.
  if (history_.served.erase(node.index) == 1 && founder) history_.served[node.index] = {};
  ++statistics_.power_losses;
}

// One replica's disk at a time: no other is down or being rebuilt, and all vote with their latest disk.
bool GroupSimulator::may_lose_disk(const SimulatedNode& node) const {
  const std::vector<SimulatedNode*>& homes = cluster_.homes();
  const cluster::ShardPlacement& placed = cluster_.map()->shards[0];
  if (placed.replicas.size() < 3 || placed.has_joint_quorums() || node.map->epoch != cluster_.map()->epoch)
    return false;
  return std::all_of(homes.begin(), homes.end(), [&](const SimulatedNode* other) {
    if (other == &node) return true;
    if (!other->process) return false;
    const consensus::Group& group = other->member()->group();
    const consensus::Configuration& configuration = group.configuration();
    return !configuration.joint() && !group.rebuilding() && !group.needs_rebuild() &&
           configuration.voters().size() == homes.size() &&
           std::all_of(homes.begin(), homes.end(), [&](const auto* each) {
             return configuration.is_voter(placed.find(each->name)->peer_id(each->peer));
           });
  });
}

void GroupSimulator::lose_disk(SimulatedNode& node) {
  trace(node.name + " loses its disk");
  cluster_.replace_disk(node);
  history_.served.erase(node.index);
  quorum_workload_.node_crashed(node, true);
  ++statistics_.lost_disks;
}

// The node may find that the only other holder of its lost writes is unreachable.
void GroupSimulator::restart(SimulatedNode& node) {
  cluster_.start(node);
  if (!weak_ || random_.chance(0.7)) return;
  const SimulatedNode& isolated = any_node();
  trace("only " + isolated.name + " is isolated");
  cluster_.heal();
  cluster_.isolate(isolated);
}

void GroupSimulator::disturb_nodes() {
  constexpr int64_t kWallJumpMs = 3'600'000;  // less than any TTL of the workload
  if (weak_ && random_.chance(cluster_.options().elastic ? 0.00005 : 0.0003)) {
    for (SimulatedNode& node : cluster_.nodes()) {
      if (node.process) crash(node, true);
    }
  }
  SimulatedNode& node = any_node();
  if (!node.process) {
    if (node.map && random_.chance(0.02)) restart(node);
  } else if (random_.chance(0.001)) {
    crash(node, random_.chance(0.5));
    if (may_lose_disk(node) && random_.chance(0.5)) lose_disk(node);
  } else if (random_.chance(0.005)) {
    cluster_.enter(node).shard().checkpoint([](const Result<>&) {});
  } else if (random_.chance(views_[node.index].rebuilding ? 0.05 : 0.0005)) {
    node.disk->fail_commits(random_.below(4), 1);
  } else if (random_.chance(0.002) && node.member() != nullptr && node.member()->serves()) {
    cluster_.enter(node);
    static_cast<void>(node.member()->transfer(any_node().name, boot_ns()));
  }
  if (random_.chance(0.002)) node.wall_offset_ms = random_.between(-kWallJumpMs, kWallJumpMs);
  views_[node.index].most_wall_offset_ms = std::max(views_[node.index].most_wall_offset_ms, node.wall_offset_ms);
}

// Either random directions are cut, or the nodes are split into two sides.
void GroupSimulator::disturb_network() {
  if (!random_.chance(0.006)) return;
  cluster_.heal();
  // A move needs all its replicas at once.
  if (random_.chance(cluster_.options().elastic ? 0.9 : 0.6)) return trace("the network heals");
  const bool splits = random_.chance(0.5);
  const bool by_role = cluster_.homes().size() < cluster_.nodes().size() && random_.chance(0.5);
  const uint64_t sides = random_.next();
  const auto side = [&](const SimulatedNode& node) { return by_role ? node.home : (sides >> node.index & 1) != 0; };
  std::string event = "cut:";
  for (const SimulatedNode& from : cluster_.nodes()) {
    for (const SimulatedNode& to : cluster_.nodes()) {
      if (&from == &to || (splits ? side(from) == side(to) : random_.chance(0.75))) continue;
      cluster_.cut(from.index, to.index);
      event += " " + from.name + ">" + to.name;
    }
  }
  trace(event);
}

// ---- clients

void GroupSimulator::run_clients() {
  constexpr size_t kStrongClients = 6;
  for (size_t client = strong_requests_; client < kStrongClients; ++client) {
    if (random_.chance(strong_rate_)) send_strong();
  }
  if (!weak_) return;
  if (random_.chance(0.05)) send_local();
  quorum_workload_.step();
}

std::vector<CommandWords> GroupSimulator::mixed_key_commands() {
  const char* const pool = SimulationHistory::kPool;
  if (random_.chance(0.3)) return {{"sadd", pool, "s" + std::to_string(history_.operations.size())}};
  if (random_.chance(0.3)) return {CommandWords{"smembers", pool}, CommandWords{"del", pool}};
  return {CommandWords{random_.chance(0.5) ? "incr" : "get", SimulationHistory::kCounter}};
}

void GroupSimulator::send_strong() {
  const SimulatedNode* const node = random_.chance(0.3) ? &any_node() : cluster_.any_leader();
  if (node == nullptr || !node->process) return;
  std::vector<CommandWords> commands = weak_ && random_.chance(0.3) ? mixed_key_commands() : source_.next();
  history_.operations.push_back({{}, commands, cluster_.now()});
  const uint64_t client = history_.operations.size();
  ++strong_requests_;
  const auto on_reply = [this, node, client](const SimulatedReply& reply) {
    --strong_requests_;
    answered(history_.operations[client - 1], reply);
    if (!node->process) return;
    statistics_.forwarded += reply.node != node->index;
    node->process->executor().sessions().client_closed(client);
  };
  const Consistency consistency{{.timeout_ms = random_.chance(0.5) ? 50 : -1}};
  cluster_.enter(*node).submit({client, consistency, std::move(commands)}, on_reply);
}

void GroupSimulator::answered(Operation& operation, const SimulatedReply& reply) {
  operation.end = cluster_.now();
  if (reply.uncertain() || reply.refused()) {
    operation.fate = reply.uncertain() ? Operation::Fate::kUnknown : Operation::Fate::kRefused;
    ++(reply.uncertain() ? statistics_.unknown : statistics_.refused);
    return;
  }
  const SimulationHistory::Attempt& attempt = operation.attempts[reply.node];
  CHECK(reply.bytes == std::accumulate(attempt.replies.begin(), attempt.replies.end(), std::string()), reply.bytes);
  CHECK(attempt.wrote || !operation.wrote, "the client is told about the attempt that wrote");
  static_cast<SimulationHistory::Attempt&>(operation) = attempt;
  operation.fate = Operation::Fate::kApplied;
  ++statistics_.applied;
  statistics_.served += operation.blocked && operation.wrote;
  const GroupMember* const leader = cluster_.nodes()[reply.node].member();
  statistics_.late += leader != nullptr && !leader->leads_in(operation.entry.term);
}

CommandWords GroupSimulator::local_command() {
  if (random_.chance(0.1)) return {"hincrby", "hash", "field", "1"};
  if (random_.chance(0.25)) return {"incr", SimulationHistory::kCounter};
  if (random_.chance(0.33)) return {"sadd", SimulationHistory::kPool, "m" + std::to_string(local_requests_)};
  const std::string key = "local-" + std::to_string(random_.below(3));
  if (random_.chance(0.1)) return {"del", key};
  return {random_.chance(0.7) ? "sadd" : "srem", key, std::to_string(random_.below(8))};
}

void GroupSimulator::send_local() {
  constexpr uint64_t kFirstClient = uint64_t{1} << 29;
  const SimulatedNode& node = any_node();
  if (!node.process) return;
  SimulatedRequest request{
      kFirstClient + ++local_requests_, {{.level = Level::kLocal, .timeout_ms = 50}}, {local_command()}};
  if (random_.chance(0.1)) request.commands.push_back(local_command());
  cluster_.enter(node).submit(std::move(request), [](const SimulatedReply& reply) {
    CHECK(reply.bytes.starts_with(':') || reply.refused() || reply.uncertain(), reply.bytes);
  });
}

// ---- a run

bool GroupSimulator::quiet() {
  const Index last = history_.committed.empty() ? 0 : history_.committed.rbegin()->first;
  bool led = false;
  for (const SimulatedNode& node : cluster_.nodes()) {
    if (!node.map) continue;
    if (node.map->epoch != cluster_.map()->epoch || (node.member() != nullptr) != node.home) return false;
    if (!node.process || node.process->unanswered() > 0 || node.process->executor().waiting_tasks() > 0) return false;
    const QuorumReport quorums = node.process->shard().quorums()->report();
    if (quorums.hint_bytes > 0 || quorums.recovering) return false;
    if (!node.home) continue;
    const GroupMember& member = *node.member();
    if (member.rebuilding() || !member.votes()) return false;
    if (node.keyspace().meta().applied()[member.log()] != last || member.group().log().last() != last) return false;
    led |= member.serves();
  }
  return led && writers_quiet();
}

// Every record is joined everywhere, and the logs of past writers are retired.
bool GroupSimulator::writers_quiet() const {
  const std::vector<SimulatedNode*>& homes = cluster_.homes();
  const Clock& applied = homes[0]->keyspace().meta().applied();
  const auto ended = [&homes](const Dot& end) {
    if (end.log.agreed() || homes[0]->member()->retired_writers().contains(end.log)) return true;
    return std::any_of(homes.begin(), homes.end(),
                       [&end](const auto* node) { return node->member()->writers().identity().log == end.log; });
  };
  const Clock live = applied.without_retired();
  return std::all_of(live.begin(), live.end(), ended) &&
         std::all_of(homes.begin(), homes.end(), [&applied](const auto* node) {
           return node->keyspace().meta().applied() == applied && applied.covers(node->member()->writers().held());
         });
}

// Returns false if the changes of the map do not finish.
bool GroupSimulator::run_with_faults(int milliseconds) {
  constexpr consensus::Time kLongestMoves = 300'000 * kMillisecond;
  cluster_.set_crash_point([this](SimulatedNode& node) {
    const lmdb_store::Journal& journal = node.disk->journals().journal();
    if (journal.end() != journal.written() && random_.chance(0.0005)) crash(node, false);
  });
  for (const consensus::Time end = cluster_.now() + milliseconds * kMillisecond;
       cluster_.now() < end || !membership_.done();) {
    if (cluster_.now() > end + kLongestMoves) return false;
    membership_.step();
    disturb_nodes();
    disturb_network();
    if (!cluster_.options().elastic || cluster_.map()->shards[0].has_joint_quorums() || random_.chance(0.3))
      run_clients();
    cluster_.step(true);
  }
  statistics_.map_changes += cluster_.map()->epoch - cluster::kFirstEpoch;
  return true;
}

std::string GroupSimulator::run(int milliseconds) {
  if (!run_with_faults(milliseconds)) return "the moves do not finish " + cluster_.describe();
  trace("the faults end");
  cluster_.set_crash_point({});
  cluster_.heal();
  for (SimulatedNode& node : cluster_.nodes()) {
    node.disk->fail_commits(0, 0);
    if (!node.process && node.map) cluster_.start(node);
  }
  const auto serves = [this, enough = statistics_.applied + 20] {
    if (strong_requests_ == 0) send_strong();
    run_clients();
    return statistics_.applied >= enough;
  };
  if (!cluster_.step_until(serves)) return "no command is served after healing " + cluster_.describe();
  if (!cluster_.step_until([this] { return quiet(); }))
    return "the nodes do not converge after healing " + cluster_.describe();
  statistics_.retired += cluster_.homes()[0]->member()->retired_writers().size();
  if (std::string violation = check_simulation(history_, cluster_); !violation.empty()) return violation;
  return weak_ ? quorum_workload_.finish() : "";
}

}  // namespace capstan
