#include "server/testing/simulated_cluster.h"

#include <spdlog/fmt/fmt.h>

#include <cstdlib>
#include <utility>

#include "base/hash.h"
#include "server/process/log.h"

namespace capstan {

using consensus::kMillisecond;

namespace {

std::string describe_replica(const GroupMember& member, const Clock& applied) {
  const consensus::Group& group = member.group();
  std::string text = " term " + std::to_string(group.term()) + (group.leads() ? " leads" : "") +
                     (group.rebuilding() ? " rebuilding" : "") + " log " + std::to_string(group.log().first()) + "…" +
                     std::to_string(group.log().last()) + " commit " + std::to_string(group.commit()) + " durable " +
                     std::to_string(group.durable_index());
  const auto list = [&text](const char* title, const std::vector<consensus::Member>& members) {
    text += title;
    for (const consensus::Member& each : members) text += " " + std::to_string(each.id) + "@" + each.node;
  };
  list(", voters", group.configuration().voters());
  list(", outgoing", group.configuration().outgoing());
  list(", learners", group.configuration().learners());
  const auto show = [&](const char* title, const Clock& clock) {
    text += title;
    for (const Dot& end : clock.without_retired()) {
      text += " " + std::to_string(end.log.value % 1000) + ":" + std::to_string(end.number);
      if (member.retired_writers().contains(end.log)) text += "(retired)";
    }
  };
  text += ", writes " + std::to_string(member.writers().identity().log.value % 1000);
  show(", applied", applied);
  show(", held", member.writers().held());
  show(", settled", member.writers().settled());
  return text;
}

}  // namespace

std::string describe_transfer(const cluster::SlotTransfer& transfer) {
  return fmt::format("{} of slots {} to {} from shard {} to shard {} in phase {} of attempt {}",
                     transfer.merges ? "merge" : "split", transfer.slots.first, transfer.slots.last(), transfer.source,
                     transfer.target, static_cast<int>(transfer.phase), transfer.attempt);
}

SimulatedCluster::SimulatedCluster(uint64_t seed, Options options, SimulationObserver& observer)
    : random_(seed),
      options_(std::move(options)),
      observer_(observer),
      nodes_(options_.nodes),
      paths_(nodes_.size() * nodes_.size()) {
  CHECK(simulate_time(&clocks_) == nullptr);
  CHECK(open_log(std::getenv("CAPSTAN_STORY") != nullptr ? "" : "/dev/null").ok());
  cluster::Document document{{}, options_.replicas};
  for (SimulatedNode& node : nodes_) {
    node.index = static_cast<unsigned>(&node - nodes_.data());
    node.name = "n" + std::to_string(node.index + 1);
    node.clock_rate = 1 + (random_.unit() - 0.5) * 0.04;
    node.clock_offset = random_.between(0, 1'000'000) * kMillisecond;
    replace_disk(node);
    if (!options_.elastic || node.index < options_.founders) document.founders.push_back({node.name, node.peer});
  }
  note_map(std::make_shared<const cluster::ClusterMap>(
      cluster::first_map(document, {}, cluster::ShardLayout::even(shards()))));
  for (const auto& [id, entry] : map_->layout.shards) keys_.emplace_back(entry.slots);
  for (SimulatedNode& node : std::span(nodes_).first(document.founders.size())) {
    node.map = map_;
    start(node);
  }
}

void SimulatedCluster::note_map(const cluster::MapSnapshot& adopted) {
  CHECK(!map_ || adopted->epoch != map_->epoch || *adopted == *map_, "an epoch has one map");
  if (map_ && adopted->epoch <= map_->epoch) return;
  map_ = adopted;
  for (SimulatedNode& node : nodes_) node.placed.clear();
  for (auto& [shard, homes] : homes_) homes.clear();
  for (const auto& [shard, placed] : map_->shards) {
    for (const std::string& name : placed.homes())
      homes_[shard].emplace_back(&nodes_[std::stoul(name.substr(1)) - 1])->placed.insert(shard);
  }
}

SimulatedCluster::~SimulatedCluster() {
  for (SimulatedNode& node : nodes_) crash(node);
  simulate_time(nullptr);
}

// ---- machines

void SimulatedCluster::set_clocks(const SimulatedNode& node) {
  clocks_.wall_ns = (true_wall_ms() + node.wall_offset_ms) * kMillisecond;
  clocks_.steady_ns = node.clock_offset + static_cast<Time>(node.clock_rate * static_cast<double>(now_));
}

SimulatedProcess& SimulatedCluster::enter(const SimulatedNode& node) {
  set_clocks(node);
  node.process->wake();
  return *node.process;
}

// Small limits make a little data pass through eviction, fetching, compaction and flushes of several jobs.
Shard::Options SimulatedCluster::random_limits() {
  Shard::GroupOptions group;
  group.consensus.batch_delay = random_.chance(0.5) ? kMillisecond : 0;
  if (!options_.settings.lease_reads) group.consensus.lease = 0;
  group.log_bytes = options_.log_bytes != 0 ? options_.log_bytes : random_.chance(0.5) ? 4096 : 1 << 20;
  if (random_.chance(0.5)) group.pinned_bytes = 16384;
  Shard::Options limits{.keyspace = {.batch_pages = 1}, .group = group, .recovery_window_bytes = 2048};
  limits.tail_may_be_lost = options_.settings.append_fsync != Fsync::kAlways;
  if (!options_.small_limits) {
    limits.group = {.consensus = group.consensus};
    return limits;
  }
  if (random_.chance(0.5))
    limits.keyspace.cache_bytes = 8192;
  else if (random_.chance(0.5))
    limits.keyspace.inline_read_bytes = 0;
  if (random_.chance(0.5)) limits.flush_job_bytes = 4096;
  return limits;
}

void SimulatedCluster::add_to_trace(const SimulatedNode& node, std::initializer_list<uint64_t> event) {
  trace_ = mix64(trace_ + static_cast<uint64_t>(now_), node.index);
  for (const uint64_t word : event) trace_ = mix64(trace_, word);
}

SimulatedProcess::Hooks SimulatedCluster::hooks_of(const SimulatedNode& node) {
  return {
      [this, &node](unsigned to, ShardId shard, const consensus::Message& message) {
        add_to_trace(node, {to, shard, static_cast<uint64_t>(message.kind), message.term, message.previous,
                            message.entries.size(), message.commit, message.match});
        raft_flights_.emplace(arrival(0.1), RaftFlight{node.index, to, shard, consensus::Parcel(message)});
      },
      [this, &node](unsigned to, std::string_view messages) {
        add_to_trace(node, {to, hash64(messages)});
        path(node.index, to).stream.emplace_back(arrival(options_.link_delays), messages);
      },
      [this, &node](Shard& shard, uint64_t client, std::string_view reply) {
        add_to_trace(node, {shard.id(), client, hash64(reply)});
        observer_.evaluated(node, shard, client, reply);
      },
      [this](ShardId shard, uint64_t client) { observer_.blocked(shard, client); },
      [this, &node](Shard& shard, const Record& record) { observer_.joined(node, shard, record); },
      [this, &node](Shard& shard) { observer_.raft_advanced(node, shard); },
      options_.mutation,
  };
}

void SimulatedCluster::start(SimulatedNode& node) {
  cluster::Nodes members{.me = node.name, .replicas = options_.replicas};
  for (const SimulatedNode& each : nodes_) members.all.push_back({each.name});
  Settings settings = options_.settings;
  settings.cluster = std::move(members);
  set_clocks(node);
  node.process = std::make_unique<SimulatedProcess>(*node.disk, std::move(settings),
                                                    cluster::LayoutSnapshot(node.map, &node.map->layout),
                                                    random_limits(), hooks_of(node));
  const auto adopt = [this, &node](const cluster::MapSnapshot& adopted) {
    note_map(adopted);
    node.map = adopted;
    if (adopted->find(node.name) != nullptr) node.process->adopt_map(adopted, node.peer);
    return true;
  };
  if (options_.elastic) node.process->start_map_agent(node.peer, adopt);
  CHECK(options_.elastic ? node.process->map_agent().offer(*node.map).ok() : adopt(node.map));
}

void SimulatedCluster::follow_membership() {
  for (SimulatedNode& node : nodes_) {
    const bool is_member = map_->find(node.name) != nullptr;
    if (is_member == (node.map != nullptr)) continue;
    node.map = is_member ? map_ : nullptr;
    is_member ? start(node) : crash(node);
  }
}

void SimulatedCluster::crash(SimulatedNode& node) {
  set_clocks(node);
  node.process.reset();
}

// No other replica is down or being rebuilt, and all vote with their latest disk.
bool SimulatedCluster::survives_lost_disk(ShardId shard, const SimulatedNode& node) const {
  const std::vector<SimulatedNode*>& homes = homes_.at(shard);
  const cluster::ShardPlacement& placed = map_->shards.at(shard);
  if (placed.replicas.size() < 3 || placed.has_joint_quorums()) return false;
  return std::all_of(homes.begin(), homes.end(), [&](const SimulatedNode* other) {
    if (other == &node) return true;
    if (other->member(shard) == nullptr) return false;
    const consensus::Group& group = other->member(shard)->group();
    const consensus::Configuration& configuration = group.configuration();
    return !configuration.joint() && !group.rebuilding() && !group.needs_rebuild() &&
           configuration.voters().size() == homes.size() &&
           std::all_of(homes.begin(), homes.end(), [&](const auto* each) {
             return configuration.is_voter(placed.find(each->name)->peer_id(each->peer));
           });
  });
}

bool SimulatedCluster::may_lose_disk(const SimulatedNode& node) const {
  for (const auto& [shard, placed] : map_->shards) {
    if (!survives_lost_disk(shard, node)) return false;
  }
  return node.map->epoch == map_->epoch;
}

void SimulatedCluster::replace_disk(SimulatedNode& node) {
  node.disk = std::make_unique<SimulatedDisk>(random_.next());
  node.peer = ++last_peer_;
}

SimulatedNode* SimulatedCluster::any_leader(ShardId shard) {
  std::vector<SimulatedNode*> leaders;
  for (SimulatedNode* const node : homes_[shard]) {
    if (node->member(shard) != nullptr && node->member(shard)->serves()) leaders.push_back(node);
  }
  return leaders.empty() ? nullptr : leaders[random_.below(leaders.size())];
}

std::string SimulatedCluster::describe() const {
  std::string text = "at " + std::to_string(now_ / kMillisecond) + " ms";
  if (map_->layout.transfer) text += ", " + describe_transfer(*map_->layout.transfer);
  for (const SimulatedNode& node : nodes_) {
    text += "\n" + node.name + " as " + std::to_string(node.peer) + (node.process ? "" : " is down");
    if (!node.process) continue;
    text += " unanswered " + std::to_string(node.process->unanswered()) + " epoch " + std::to_string(node.map->epoch);
    for (const auto& [shard, placed] : node.map->shards) {
      if (node.process->executor().shard(shard) == nullptr) continue;
      const QuorumReport quorums = node.process->shard(shard).status().quorums;
      text += "\n  shard " + std::to_string(shard) + (quorums.recovering ? " recovering" : "") + " phase " +
              std::to_string(static_cast<int>(placed.phase));
      text += node.member(shard) != nullptr
                  ? describe_replica(*node.member(shard), node.keyspace(shard).meta().applied())
                  : " hints " + std::to_string(quorums.hints);
    }
  }
  return text;
}

// ---- the network

void SimulatedCluster::isolate(const SimulatedNode& node) {
  for (const SimulatedNode& other : nodes_) {
    cut(node.index, other.index);
    cut(other.index, node.index);
  }
}

void SimulatedCluster::heal() {
  for (Path& each : paths_) each.cut = false;
}

void SimulatedCluster::stall(const SimulatedNode& a, const SimulatedNode& b, Time duration) {
  path(a.index, b.index).stalled_until = path(b.index, a.index).stalled_until = now_ + duration;
}

bool SimulatedCluster::is_muted(unsigned node, ShardId shard) const {
  const auto found = muted_until_.find({node, shard});
  return found != muted_until_.end() && now_ < found->second;
}

consensus::Time SimulatedCluster::arrival(double chance_of_delay) {
  return now_ + (random_.chance(chance_of_delay) ? random_.between(1, 60) : 1) * kMillisecond / 2;
}

void SimulatedCluster::deliver_raft(bool faults) {
  while (!raft_flights_.empty() && raft_flights_.begin()->first <= now_) {
    const RaftFlight flight = std::move(raft_flights_.extract(raft_flights_.begin()).mapped());
    const bool lost = path(flight.from, flight.to).cut || is_muted(flight.from, flight.shard) ||
                      is_muted(flight.to, flight.shard) || (faults && random_.chance(0.01));
    if (!lost && nodes_[flight.to].process)
      enter(nodes_[flight.to]).receive_raft(flight.from, flight.shard, flight.message.view());
  }
}

// Each end notices a dead link by itself. A new link is made when both have.
void SimulatedCluster::maintain_link(const SimulatedNode& a, const SimulatedNode& b) {
  const bool open = !path(a.index, b.index).cut && !path(b.index, a.index).cut;
  if (open) {
    deliver_stream(a, b);
    deliver_stream(b, a);
  }
  const bool possible = open && a.process && b.process;
  const bool up_at_a = a.process && a.process->connected(b.index);
  const bool up_at_b = b.process && b.process->connected(a.index);
  if (possible && up_at_a && up_at_b) return;
  if (up_at_a && (possible || random_.chance(options_.failure_detection)))
    enter(a).set_link(b.index, consensus::kNoPeer);
  if (up_at_b && (possible || random_.chance(options_.failure_detection)))
    enter(b).set_link(a.index, consensus::kNoPeer);
  if (!possible || !random_.chance(0.2)) return;
  path(a.index, b.index).stream.clear();
  path(b.index, a.index).stream.clear();
  enter(a).set_link(b.index, b.peer);
  enter(b).set_link(a.index, a.peer);
}

void SimulatedCluster::deliver_stream(const SimulatedNode& from, const SimulatedNode& to) {
  if (now_ < path(from.index, to.index).stalled_until) return;
  for (auto& stream = path(from.index, to.index).stream; !stream.empty() && stream.front().first <= now_;
       stream.pop_front()) {
    if (to.process && to.process->connected(from.index)) enter(to).receive(from.index, stream.front().second);
  }
}

// ---- time

void SimulatedCluster::step(bool faults) {
  now_ += kMillisecond / 2;
  deliver_raft(faults);
  for (size_t a = 0; a < nodes_.size(); ++a) {
    for (size_t b = a + 1; b < nodes_.size(); ++b) maintain_link(nodes_[a], nodes_[b]);
  }
  for (SimulatedNode& node : nodes_) {
    if (node.process && !random_.chance(0.1)) turn(node, faults);
  }
}

void SimulatedCluster::turn(SimulatedNode& node, bool faults) {
  set_clocks(node);
  node.process->run_background_jobs();
  if (!node.process->awake()) return;
  node.process->begin_turn();
  if (crash_point_) crash_point_(node);
  if (!node.process) return;
  set_clocks(node);  // the crash point may have entered another node
  node.process->end_turn(!faults || random_.chance(0.7));
  observer_.turned(node);
}

bool SimulatedCluster::step_until(absl::FunctionRef<bool()> condition) {
  for (const Time deadline = now_ + 60'000 * kMillisecond; now_ < deadline; step()) {
    if (condition()) return true;
  }
  return false;
}

std::string SimulatedCluster::call(const SimulatedNode& node, SimulatedRequest request) {
  std::string bytes;
  enter(node).submit(std::move(request), [&bytes](const SimulatedReply& reply) { bytes = reply.bytes; });
  CHECK(step_until([&bytes] { return !bytes.empty(); }), describe());
  return bytes;
}

}  // namespace capstan
