#include "simulation/quorum_workload.h"

#include <algorithm>

#include "server/client/client_set.h"

namespace capstan {

QuorumWorkload::QuorumWorkload(uint64_t seed, SimulatedCluster& cluster, const SimulationHistory& history,
                               ShardCoverage& coverage)
    : random_(seed), cluster_(cluster), history_(history), coverage_(coverage), replicas_(cluster.options().replicas) {
  for (const SimulatedNode& node : cluster.nodes()) {
    clients_.push_back({&node, ++last_client_});
    clients_.push_back({&node, ++last_client_});
  }
}

std::string QuorumWorkload::Request::describe() const {
  return "(" + consistency.to_string() + ", client " + std::to_string(client) + ", sent at " +
         std::to_string(begin / consensus::kMillisecond) + " ms, answered by n" + std::to_string(node + 1) + ")";
}

void QuorumWorkload::fail(const std::string& violation) {
  if (violation_.empty()) violation_ = violation + "\n" + cluster_.describe();
}

// ---- requests

Consistency QuorumWorkload::random_consistency() {
  constexpr Quorum kOne{Quorum::Kind::kNumber, 1};
  const auto quorum = [&] {
    return random_.chance(0.7)   ? Quorum{Quorum::Kind::kQuorum}
           : random_.chance(0.5) ? Quorum{Quorum::Kind::kAll}
                                 : kOne;
  };
  const int64_t timeout_ms = random_.chance(0.9) ? 50 : 1500;
  if (random_.chance(0.7)) return {{Level::kEventual, quorum(), quorum(), false, false, {}, timeout_ms}};
  Consistency consistency{
      {random_.chance(strong_share_) ? Level::kStrong : Level::kLocal, kOne, kOne, false, false, {}, timeout_ms}};
  consistency.session = consistency.level == Level::kLocal && random_.chance(0.5);
  return consistency;
}

void QuorumWorkload::step() {
  Client& client = clients_[random_.below(clients_.size())];
  if (client.busy || !client.node->process || !random_.chance(0.3)) return;
  client.busy = true;
  const Consistency consistency = random_consistency();
  if (writes_.empty() || random_.chance(0.4)) return send_write(client, consistency);
  const size_t age = random_.below(std::min(writes_.size(), random_.chance(0.7) ? 4 : 4 * kMembersPerKey));
  send_read(client, consistency, (writes_.size() - 1 - age) / kMembersPerKey * kMembersPerKey);
}

void QuorumWorkload::send_write(Client& client, const Consistency& consistency) {
  const size_t index = writes_.size();
  if (index % kMembersPerKey == 0)
    keys_.push_back(cluster_.keys(history_.shard).key("quorum-" + std::to_string(keys_.size())));
  writes_.push_back({{client.id, consistency, cluster_.now()}});
  writes_.back().replicas = replicas_;
  for (const SimulatedNode& node : cluster_.nodes()) {
    if (!node.map) continue;
    writes_.back().replicas =
        std::min(writes_.back().replicas, static_cast<uint32_t>(node.map->shards.at(history_.shard).replicas.size()));
  }
  const auto on_reply = [this, &client, index](const SimulatedReply& reply) {
    client.busy = false;
    note_write(index, reply);
  };
  Consistency sent = consistency;
  if (index % 4 != 0) sent.read = {};  // a write that names an R needs a read quorum, so it takes no hints
  cluster_.enter(*client.node).submit({client.id, sent, {{"sadd", key_of(index), std::to_string(index)}}}, on_reply);
}

void QuorumWorkload::send_read(Client& client, const Consistency& consistency, size_t first_write) {
  Request read{client.id, consistency, cluster_.now()};
  const auto on_reply = [this, &client, read, first_write](const SimulatedReply& reply) mutable {
    client.busy = false;
    read.node = reply.node;
    check_read(read, first_write, reply);
  };
  cluster_.enter(*client.node).submit({client.id, consistency, {{"smembers", key_of(first_write)}}}, on_reply);
}

// ---- what was promised

// Returns nullopt until a replica has applied the weak write.
std::optional<Dot> QuorumWorkload::dot_of(size_t write) const {
  const auto members = history_.origins.find(key_of(write));
  if (members == history_.origins.end()) return std::nullopt;
  const auto origin = members->second.find(std::to_string(write));
  return origin == members->second.end() ? std::nullopt : std::optional(origin->second);
}

void QuorumWorkload::note_write(size_t index, const SimulatedReply& reply) {
  Write& write = writes_[index];
  write.end = cluster_.now();
  write.node = reply.node;
  write.refused = reply.refused();
  if (reply.bytes.contains("the write is kept")) write.copies = 1;
  if (write.refused || reply.uncertain()) return;
  if (reply.bytes != ":1\r\n") return fail("write " + write.describe() + " was answered " + reply.bytes);
  write.copies = write.consistency.write.needed(write.replicas);
  write.home_copies = write.consistency.write.needed(replicas_);  // a move preserves majorities and ALL
  if (write.consistency.level == Level::kStrong) return;
  coverage_.quorum_writes += write.copies > 1;
  coverage_.blind_writes += !cluster_.nodes()[reply.node].is_home(history_.shard);
  write.maybe_hinted =
      cluster_.options().settings.sloppy && cluster_.nodes().size() > replicas_ && write.home_copies < replicas_;
  if (!write.maybe_hinted) return;
  // The reply does not say whether hints counted.
  const std::optional<Dot> dot = dot_of(index);
  uint32_t holders = 0;
  for (const auto& [node, applied] : history_.served) holders += dot && applied.covers(*dot);
  write.home_copies = cluster_.options().elastic ? 0 : std::min(write.copies, holders);
  coverage_.hinted_writes += write.home_copies < write.copies;
}

void QuorumWorkload::node_crashed(const SimulatedNode& node, bool lost_data) {
  for (Client& client : clients_) {
    if (client.node == &node) client.id = ++last_client_;
  }
  if (!lost_data) return;
  last_loss_ = cluster_.now();
  for (size_t index = 0; index < writes_.size(); ++index) {
    const std::optional<Dot> dot = dot_of(index);
    const bool settled = writes_[index].consistency.level == Level::kStrong || (dot && history_.settled.covers(*dot));
    if (!settled) writes_[index].losses.insert(node.index);
  }
}

bool QuorumWorkload::must_see(const Request& read, const Write& write) const {
  // A majority read waits a second for undecided Raft entries, by a clock that may be fast.
  constexpr consensus::Time kRaftPatience = 950 * consensus::kMillisecond;
  if (write.end >= read.begin || !write.must_survive()) return false;
  const Level level = read.consistency.level;
  const bool own = read.client == write.client;
  if (own && (level == Level::kStrong || read.consistency.session)) return true;
  const uint32_t asked = read.consistency.read.needed(replicas_);
  if (write.consistency.level == Level::kStrong) {
    return level == Level::kStrong || (own && level == Level::kEventual) ||
           (asked > replicas_ / 2 && cluster_.now() - read.begin < kRaftPatience);
  }
  // A replica that has lost data still answers R 1, and it does not notice the loss of writes it never acknowledged.
  if ((asked == 1 || write.maybe_hinted) && last_loss_ >= write.begin) return false;
  return level != Level::kStrong && asked + write.home_copies > replicas_;
}

// ---- checks

void QuorumWorkload::check_read(const Request& read, size_t first_write, const SimulatedReply& reply) {
  if (reply.refused() || reply.uncertain()) return;
  coverage_.quorum_reads += read.consistency.read.needed(replicas_) > 1;
  const std::vector<std::string> members = array_elements(reply.bytes);
  for (size_t index = first_write; index < std::min(first_write + kMembersPerKey, writes_.size()); ++index) {
    if (!must_see(read, writes_[index])) continue;
    ++coverage_.required;
    if (!std::ranges::contains(members, std::to_string(index)))
      fail("read " + read.describe() + " misses write " + writes_[index].describe());
  }
}

// A command may fail at first: the leadership may be moving, and with a tiny log a slow replica is rebuilt.
void QuorumWorkload::check_connection(const Client& client) {
  const std::string key = cluster_.keys(history_.shard).key("available");
  constexpr Quorum kAll{Quorum::Kind::kAll};
  for (const Consistency& consistency : {Consistency{{Level::kStrong}}, Consistency{{Level::kEventual, kAll, kAll}},
                                         Consistency{{Level::kLocal}, -1, true}}) {
    const SimulatedRequest request{client.id, consistency, {{"incr", key}, {"get", key}}};
    std::string reply;
    if (!cluster_.step_until([&] { return (reply = cluster_.call(*client.node, request)).starts_with(':'); }))
      return fail("after healing, " + consistency.to_string() + " through " + client.node->name + " is answered " +
                  reply);
  }
}

std::string QuorumWorkload::check_history() {
  for (size_t index = 0; index < writes_.size(); ++index) {
    KeyState state;
    cluster_.homes(history_.shard)[0]->keyspace(history_.shard).reader().state_of(0, key_of(index), state);
    const auto is_member = [id = std::to_string(index)](const ElementState& element) { return element.id == id; };
    const bool present = std::any_of(state.elements().begin(), state.elements().end(), is_member);
    const Write& write = writes_[index];
    if (present && write.refused) fail("refused write " + write.describe() + " took effect");
    if (!present && write.must_survive())
      fail("write " + write.describe() + " with " + std::to_string(write.copies) + " copies is lost after " +
           std::to_string(write.losses.size()) + " nodes lost data");
  }
  return violation_;
}

std::string QuorumWorkload::check_availability() {
  for (const Client& client : clients_) {
    if (client.node->process) check_connection(client);
  }
  return violation_;
}

}  // namespace capstan
