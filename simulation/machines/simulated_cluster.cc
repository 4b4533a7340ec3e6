#include "simulation/machines/simulated_cluster.h"

#include <spdlog/fmt/fmt.h>

#include <cstdlib>
#include <utility>

#include "base/hash.h"
#include "server/config/directives.h"
#include "server/config/tls_contexts.h"
#include "server/node/membership/map_startup.h"
#include "server/process/log.h"

namespace capstan {

using consensus::kMillisecond;

namespace {

void for_each_message(std::string_view messages,
                      absl::FunctionRef<void(SimulatedLinks::Words, std::string_view bytes)> visit) {
  resp::Limits limits;
  limits.max_bulk_bytes = uint64_t{1} << 30;
  resp::Parser parser(limits);
  resp::Arguments words;
  while (!messages.empty()) {
    const resp::Parsed parsed = parser.next(messages, words);
    CHECK(parsed.outcome == resp::Outcome::kCommand);
    visit(words, messages.substr(0, parsed.consumed));
    messages.remove_prefix(parsed.consumed);
  }
}

// CONFIG SET derives the settings from the directives' values, so those have to describe the node.
Settings from_directives(const Settings& node, std::vector<std::pair<std::string, std::string>> directives) {
  std::string cluster_lines;
  for (const std::string& line : node.cluster_lines) cluster_lines += (cluster_lines.empty() ? "" : " ; ") + line;
  directives.insert(directives.end(), {{"dir", node.directory},
                                       {"cluster-require-secret", "no"},
                                       {"command-scope", "node"},  // the workloads configure single nodes
                                       {"shards", std::to_string(node.shards)},
                                       {"io-threads", std::to_string(node.io_threads)},
                                       {"cluster", cluster_lines}});
  DirectiveValues values = node.values;
  for (const auto& [name, value] : directives) values[directive_number(*find_directive(name))] = value;
  return make_settings(std::move(values), uint64_t{1} << 30).value();
}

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
  cluster::Document document{{}, std::max(options_.replicas, 1u)};
  for (SimulatedNode& node : nodes_) {
    node.index = static_cast<unsigned>(&node - nodes_.data());
    node.name = "n" + std::to_string(node.index + 1);
    node.clock_rate = 1 + (random_.unit() - 0.5) * 0.04;
    node.clock_offset = random_.between(0, 1'000'000) * kMillisecond;
    replace_disk(node);
    if (!options_.elastic || node.index < options_.founders) document.founders.push_back({node.name, node.peer});
    if (!options_.zones.empty()) document.founders.back().zone = options_.zones[node.index];
  }
  std::ranges::sort(document.founders, {}, &cluster::Founder::node);
  note_map(std::make_shared<const cluster::ClusterMap>(cluster::first_map(
      document, settings_of(nodes_[0]).cluster.value_or(cluster::Nodes()), cluster::ShardLayout::even(shards()))));
  for (const auto& [id, entry] : map_->layout.shards) keys_.emplace_back(entry.slots);
  for (SimulatedNode& node : std::span(nodes_).first(document.founders.size())) {
    node.map = map_;
    install(node, document);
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
      homes_[shard].emplace_back(&nodes_[simulated_index(name)])->placed.insert(shard);
  }
}

SimulatedCluster::~SimulatedCluster() {
  for (SimulatedNode& node : nodes_) crash(node);
  simulate_time(nullptr);
  replace_platform(nullptr);
}

// ---- machines

void SimulatedCluster::switch_to(const SimulatedNode& node) {
  replace_platform(node.disk.get());
  clocks_.wall_ns = (true_wall_ms() + node.wall_offset_ms) * kMillisecond;
  clocks_.steady_ns = node.clock_offset + static_cast<Time>(node.clock_rate * static_cast<double>(now_));
}

SimulatedProcess& SimulatedCluster::enter(const SimulatedNode& node) {
  switch_to(node);
  return *node.process;
}

SimulatedProcess& SimulatedCluster::interrupt(const SimulatedNode& node) {
  enter(node).wake_all();
  return *node.process;
}

// Small limits make a little data pass through eviction, fetching, compaction and flushes of several jobs.
std::function<void(Shard::Options&)> SimulatedCluster::random_limits() {
  return [this, seed = random_.next()](Shard::Options& limits) {
    Random random(seed);
    if (options_.disk_bytes == 0) limits.keyspace.batch_pages = 1;
    limits.keyspace.verifies_filter = true;
    limits.recovery_window_bytes = 2048;
    if (limits.group && random.chance(0.5)) limits.group->consensus.batch_delay = 0;
    if (!options_.small_limits) return;
    if (random.chance(0.5)) {
      limits.keyspace.cache_bytes = 8192;
      if (seed % 2 == 0) limits.keyspace.inline_read_bytes = 0;
    } else if (random.chance(0.5)) {
      limits.keyspace.inline_read_bytes = 0;
    }
    if (random.chance(0.5)) limits.flush_job_bytes = 4096;
    if (seed % 4 == 1) limits.keyspace.dirty_bytes = std::min<uint64_t>(limits.keyspace.dirty_bytes, 16384);
    if (!limits.group) return;
    limits.group->log_bytes = options_.log_bytes != 0 ? options_.log_bytes : random.chance(0.5) ? 4096 : 1 << 20;
    if (random.chance(0.5)) limits.group->pinned_bytes = 16384;
  };
}

void SimulatedCluster::add_to_trace(const SimulatedNode& node, std::initializer_list<uint64_t> event) {
  trace_ = mix64(trace_ + static_cast<uint64_t>(now_), node.index);
  for (const uint64_t word : event) trace_ = mix64(trace_, word);
}

SimulatedProcess::Hooks SimulatedCluster::hooks_of(const SimulatedNode& node) {
  return {
      [this, &node](std::string_view to, std::string_view messages) { send(node, simulated_index(to), messages); },
      [this, &node](Shard& shard, uint64_t client, std::string_view reply) {
        add_to_trace(node, {shard.id(), client, hash64(reply)});
        observer_.evaluated(node, shard, client, reply);
      },
      [this](ShardId shard, uint64_t client) { observer_.blocked(shard, client); },
      [this](uint64_t client) { observer_.failed(client); },
      [this, &node](Shard& shard, const Record& record) { observer_.joined(node, shard, record); },
      random_limits(),
      options_.mutation,
  };
}

Settings SimulatedCluster::settings_of(const SimulatedNode& node) const {
  Settings settings = options_.settings;
  settings.directory = kSimulatedDirectory;
  settings.redirect_port = 7100;
  settings.values = default_values();
  if (options_.replicas != 0) add_cluster(settings, node);
  if (!options_.directives.empty()) settings = from_directives(settings, options_.directives);
  settings.bind.clear();
  settings.cluster_requires_secret = false;
  settings.scrub_rate = 0;                                                           // a throttled scrub sleeps
  if (settings.announce_hostname.empty()) settings.announce_hostname = "localhost";  // so that leaders wait for no DNS
  settings.tls_contexts = std::make_shared<TlsContexts>();
  return settings;
}

void SimulatedCluster::add_cluster(Settings& settings, const SimulatedNode& node) const {
  settings.cluster_lines = {"me " + node.name,
                            node.has_joined ? "join seed:7000" : fmt::format("replicas {}", options_.replicas)};
  for (const SimulatedNode& each : nodes_) {
    if (node.has_joined ? &each == &node : !options_.elastic || each.index < options_.founders)
      settings.cluster_lines.push_back(fmt::format("node {} {}:{}", each.name, each.name, each.address().port) +
                                       (options_.zones.empty() ? "" : " zone " + options_.zones[each.index]));
  }
  for (const std::string& line : options_.cluster_lines) settings.cluster_lines.push_back(line);
  settings.cluster = cluster::parse_nodes(settings.cluster_lines).value();
}

// Writes the files that the bootstrap or `cluster join` leaves on a new disk. Only a founder has a document.
void SimulatedCluster::install(SimulatedNode& node, const cluster::Document& document) {
  switch_to(node);
  node.has_joined = node.map->epoch > cluster::kFirstEpoch;
  const Settings settings = settings_of(node);
  for (const char* const folder : {"", "/shards"})
    CHECK(node.disk->files().make_directory(kSimulatedDirectory + folder).ok());
  if (!settings.cluster) return;
  CHECK(store_identity(settings, {node.peer, consensus::kNoPeer, document}).ok());
  CHECK(replace_file(kSimulatedDirectory + "/shards", "protocol", fmt::format("{}\n", options_.first_protocol)).ok());
  if (node.has_joined) CHECK(store_map(settings, *node.map).ok());
}

void SimulatedCluster::start(SimulatedNode& node) {
  if (!node.disk->size_of(kSimulatedDirectory)) install(node, {});
  switch_to(node);
  SimulatedProcess::Hooks hooks = hooks_of(node);
  if (!node.is_upgraded) hooks.protocol = options_.first_protocol;
  hooks.may_sync_on_workers = !options_.slow_disks;
  node.process =
      std::make_unique<SimulatedProcess>(*node.disk, settings_of(node), options_.has_transactions, std::move(hooks));
}

void SimulatedCluster::follow_map(SimulatedNode& node) {
  if (options_.replicas == 0 || !node.process || !node.map) return;
  const cluster::MapSnapshot& adopted = node.process->map_agent().map();
  if (!adopted || adopted == node.map) return;
  node.map = adopted;
  note_map(adopted);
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
  switch_to(node);
  follow_map(node);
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
  if (options_.disk_bytes != 0) node.disk->files().set_volume_size(options_.disk_bytes);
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
      if (node.process->find_shard(shard) == nullptr) continue;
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
  if (options_.fixed_delay != 0) return now_ + options_.fixed_delay;
  return now_ + (random_.chance(chance_of_delay) ? random_.between(1, 60) : 1) * kMillisecond / 2;
}

// Worker 0 owns the links.
SimulatedLinks& SimulatedCluster::links_of(const SimulatedNode& node) {
  enter(node).wake(0);
  return node.process->links();
}

// Each Raft message travels alone. On a slow link, an ordered one also takes its time in the stream.
void SimulatedCluster::send(const SimulatedNode& from, unsigned to, std::string_view messages) {
  add_to_trace(from, {to, hash64(messages)});
  std::string ordered;
  cluster::ShardMessage raft;
  auto& stream = path(from.index, to).stream;
  const auto slow_arrival = [&](std::string_view bytes) {
    const Time start = std::max(arrival(0), stream.empty() ? 0 : stream.back().first);
    return start + std::ssize(bytes) * kMillisecond / options_.link_bytes_per_ms;
  };
  const auto send_raft = [&](bool is_batch_item, std::string_view bytes) {
    const bool is_slow = options_.link_bytes_per_ms != 0 && raft.message.ordered;
    const Time at = is_slow ? stream.emplace_back(slow_arrival(bytes), "").first : arrival(0.1);
    raft_flights_.emplace(at, RaftFlight{from.index, to, raft.shard, is_batch_item, std::string(bytes)});
  };
  for_each_message(messages, [&](SimulatedLinks::Words words, std::string_view bytes) {
    traffic_ = {traffic_.messages + 1, traffic_.bytes + static_cast<double>(bytes.size())};
    if (words[0] == kWritersMessage) largest_message_ = std::max(largest_message_, bytes.size());
    if (words[0] == cluster::kRaftMessage) {
      CHECK(cluster::decode_message(words, raft).ok());
      send_raft(false, bytes);
    } else if (words[0] == cluster::kRaftBatchMessage) {
      for (Decoder in(words.back()); in.remaining() > 0;) {
        const std::string_view rest = words.back().substr(words.back().size() - in.remaining());
        CHECK(cluster::decode_batch_item(in, raft).ok());
        send_raft(true, rest.substr(0, rest.size() - in.remaining()));
      }
    } else if (options_.link_bytes_per_ms != 0) {
      stream.emplace_back(slow_arrival(bytes), bytes);
    } else {
      ordered += bytes;
    }
  });
  if (!ordered.empty()) stream.emplace_back(arrival(options_.link_delays), std::move(ordered));
}

void SimulatedCluster::deliver(const SimulatedNode& from, const SimulatedNode& to, std::string_view messages) {
  for_each_message(messages, [&](SimulatedLinks::Words words, std::string_view) {
    if (to.process && to.process->links().connected(from.name)) links_of(to).receive(from.name, words);
  });
}

void SimulatedCluster::deliver_raft(bool faults) {
  while (!raft_flights_.empty() && raft_flights_.begin()->first <= now_) {
    const RaftFlight flight = std::move(raft_flights_.extract(raft_flights_.begin()).mapped());
    const SimulatedNode& from = nodes_[flight.from];
    const SimulatedNode& to = nodes_[flight.to];
    const bool lost = path(flight.from, flight.to).cut || is_muted(flight.from, flight.shard) ||
                      is_muted(flight.to, flight.shard) || (faults && random_.chance(0.01));
    if (lost || !to.process || !to.process->links().is_greeted_by(from.name)) continue;
    const std::string_view batch[] = {cluster::kRaftBatchMessage, "1", "0", "", flight.bytes};
    flight.is_batch_item ? links_of(to).receive(from.name, batch) : deliver(from, to, flight.bytes);
  }
}

// Each end notices a dead link by itself. A new link is made when both have, and each knows the other as a member.
void SimulatedCluster::maintain_link(const SimulatedNode& a, const SimulatedNode& b) {
  const bool open = !path(a.index, b.index).cut && !path(b.index, a.index).cut;
  if (open) {
    deliver_stream(a, b);
    deliver_stream(b, a);
  }
  const bool possible = open && a.process && b.process;
  const bool up_at_a = a.process && a.process->links().connected(b.name);
  const bool up_at_b = b.process && b.process->links().connected(a.name);
  if (possible && up_at_a && up_at_b) return;
  if (up_at_a && (possible || random_.chance(options_.failure_detection))) links_of(a).disconnect(b.name);
  if (up_at_b && (possible || random_.chance(options_.failure_detection))) links_of(b).disconnect(a.name);
  if (!possible || !random_.chance(0.2)) return;
  if (a.process->links().nodes().find(b.name) == nullptr || b.process->links().nodes().find(a.name) == nullptr) return;
  path(a.index, b.index).stream.clear();
  path(b.index, a.index).stream.clear();
  links_of(a).connect(b.name);
  links_of(b).connect(a.name);
}

void SimulatedCluster::deliver_stream(const SimulatedNode& from, const SimulatedNode& to) {
  if (now_ < path(from.index, to.index).stalled_until) return;
  for (auto& stream = path(from.index, to.index).stream; !stream.empty() && stream.front().first <= now_;
       stream.pop_front())
    deliver(from, to, stream.front().second);
}

// The host "seed" stands for any node.
void SimulatedCluster::answer_guest_calls(const SimulatedNode& node) {
  for (const SimulatedLinks::GuestCall& guest_call : node.process->links().take_guest_calls()) {
    const SimulatedNode& host =
        guest_call.host == "seed" ? any_node(random_) : nodes_[simulated_index(guest_call.host)];
    cluster::GuestReply reply = Error{ErrorCode::kIo, "no connection"};
    if (host.process && &host != &node && !path(node.index, host.index).cut && !path(host.index, node.index).cut)
      reply = links_of(host).answer_guest(node.name, guest_call.request);
    enter(node).wake(0);
    guest_call.done(reply);
  }
}

// ---- time

// A worker may get two iterations, because a message between workers is faster than one between nodes.
void SimulatedCluster::step(bool faults) {
  now_ += kMillisecond / 2;
  deliver_raft(faults);
  for (size_t a = 0; a < nodes_.size(); ++a) {
    for (size_t b = a + 1; b < nodes_.size(); ++b) maintain_link(nodes_[a], nodes_[b]);
  }
  const unsigned workers = options_.settings.io_threads;
  for (SimulatedNode& node : nodes_) {
    if (!node.process) continue;
    if (options_.replicas != 0) answer_guest_calls(node);
    enter(node).run_background_jobs(faults, node.sync_time, node.flush_chance);
    for (unsigned i = 0; i < 2 * workers - 1; ++i) {
      if (node.process && !random_.chance(0.1)) turn(node, i % workers);
    }
  }
}

void SimulatedCluster::turn(SimulatedNode& node, unsigned worker) {
  if (!enter(node).begin_turn(worker)) return;
  if (crash_point_) crash_point_(node);
  if (!node.process) return;
  enter(node).end_turn(worker);  // the crash point may have entered another node
  follow_map(node);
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
