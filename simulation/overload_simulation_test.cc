// Clients of all levels write as fast as they can, with tiny limits of memory and slow flushes.

#include <boost/test/unit_test.hpp>
#include <string>

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(overload_simulation_test)

namespace {

constexpr uint64_t kDirtyBytes = 16 << 10;  // per shard, as the next one
constexpr uint64_t kLogBytes = 16 << 10;
constexpr uint64_t kValueBytes = 1000;
constexpr double kSlowFlushes = 0.02;

enum class WriteKind : uint8_t { kStrong, kTransaction, kEventual, kLocal };

struct OverloadedCluster : SimulationObserver {
  struct Client {
    SimulatedNode* node;
    WriteKind kind;
    uint64_t writes = 0;
    bool waits = false;
  };

  static SimulatedCluster::Options options(uint64_t log_bytes) {
    SimulatedCluster::Options made{.log_bytes = log_bytes, .link_delays = 0, .slow_disks = true};
    made.settings.shards = 2;
    made.settings.dirty_memory = 2 * kDirtyBytes;
    return made;
  }
  explicit OverloadedCluster(uint64_t seed, uint64_t log_bytes = kLogBytes) : cluster(seed, options(log_bytes), *this) {
    for (const ShardId shard : {0, 1})
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); }));
  }

  void add_clients(SimulatedNode& node) {
    for (const WriteKind kind : {WriteKind::kStrong, WriteKind::kTransaction, WriteKind::kEventual, WriteKind::kLocal})
      clients.push_back({&node, kind});
  }
  void send(size_t index) {
    const Client& client = clients[index];
    SimulatedRequest request{.client = index + 1};
    if (client.kind >= WriteKind::kEventual)
      request.consistency.level = client.kind == WriteKind::kLocal ? Level::kLocal : Level::kEventual;
    for (uint64_t i = 0; i < (client.kind == WriteKind::kTransaction ? 2U : 1U); ++i) {
      const std::string key = cluster.keys((client.writes + i) % 2).key(std::to_string(++keys));
      request.commands.push_back({"set", key, std::string(kValueBytes, 'v')});
    }
    cluster.enter(*client.node).submit(std::move(request), [this, index](const SimulatedReply& reply) {
      if (reply.failed() && !reply.connection_lost) errors += reply.bytes;
      ++clients[index].writes;
      clients[index].waits = false;
    });
  }
  // The writes of open transactions need no further credit.
  void check_limits(const SimulatedNode& node, ShardId shard) {
    const GroupMember* const member = node.member(shard);
    if (member == nullptr || member->recovery() == RecoveryState::kTransferring) return;
    const uint64_t unflushed = node.keyspace(shard).unflushed_bytes();
    most_unflushed = std::max(most_unflushed, unflushed);
    if (unflushed > kDirtyBytes * 9 / 4 + 16 * kValueBytes) BOOST_FAIL(node.name << " has unflushed: " << unflushed);
    uint64_t unapplied = 0;
    const consensus::Log& log = member->group().log();
    for (consensus::Index index = member->applied() + 1; index <= log.last(); ++index) unapplied += log.bytes_at(index);
    if (unapplied > 2 * cluster.options().log_bytes + kMessageBytes)
      BOOST_FAIL(node.name << " has unapplied: " << unapplied);
  }
  void run_until(absl::FunctionRef<bool()> condition) {
    const bool reached = cluster.step_until([&] {
      for (size_t i = 0; i < clients.size(); ++i) {
        if (clients[i].writes < max_writes && !std::exchange(clients[i].waits, true)) send(i);
      }
      for (const SimulatedNode& node : cluster.nodes()) {
        for (const ShardId shard : {0, 1}) check_limits(node, shard);
      }
      return !errors.empty() || condition();
    });
    BOOST_TEST_REQUIRE((reached && errors.empty()), errors << cluster.describe());
  }
  void await_writes_of_each_client(uint64_t writes) {
    for (Client& client : clients) client.writes = 0;
    max_writes = 3 * writes;
    run_until([&] { return std::ranges::min(clients, {}, &Client::writes).writes >= writes; });
  }
  void await_all_keys() {
    max_writes = 0;
    for (SimulatedNode& node : cluster.nodes()) {
      node.flush_chance = 0.5;
      if (!node.process) cluster.start(node);
    }
    for (const SimulatedNode& node : cluster.nodes())
      run_until([&] { return node.keyspace(0).slots().keys(0) + node.keyspace(1).slots().keys(0) == keys; });
  }

  static constexpr uint64_t kMessageBytes = consensus::Options().max_message_bytes;
  std::vector<Client> clients;
  uint64_t keys = 0;
  uint64_t most_unflushed = 0;
  uint64_t max_writes = 0;  // of each client
  std::string errors;
  SimulatedCluster cluster;
};

}  // namespace

BOOST_AUTO_TEST_CASE(slow_flushes_slow_every_client_and_fail_none) {
  for (const uint64_t seed : {1, 2, 3}) {
    OverloadedCluster busy(seed);
    const consensus::Term term = busy.cluster.homes(0)[0]->member(0)->group().term();
    for (SimulatedNode& node : busy.cluster.nodes()) {
      node.flush_chance = kSlowFlushes;
      node.sync_time = static_cast<consensus::Time>(seed * node.index) * consensus::kMillisecond;
      busy.add_clients(node);
    }
    busy.await_writes_of_each_client(20);
    BOOST_TEST(busy.most_unflushed >= 2 * kDirtyBytes);
    BOOST_TEST(busy.cluster.homes(0)[0]->member(0)->group().term() == term);
    busy.await_all_keys();
  }
}

BOOST_AUTO_TEST_CASE(a_follower_whose_flushes_hang_delays_no_client) {
  OverloadedCluster busy(1);
  SimulatedNode& leader = *busy.cluster.homes(0)[0];
  SimulatedNode& slow = busy.cluster.nodes()[3 - leader.index - busy.cluster.homes(1)[0]->index];
  slow.flush_chance = 0;
  busy.add_clients(leader);
  for (const WriteKind kind : {WriteKind::kStrong, WriteKind::kTransaction}) busy.clients.push_back({&slow, kind});
  busy.await_writes_of_each_client(30);
  BOOST_TEST(slow.keyspace(0).slots().keys(0) < leader.keyspace(0).slots().keys(0) / 2);
  busy.await_all_keys();
}

BOOST_AUTO_TEST_CASE(a_failover_under_overload_fails_no_write) {
  OverloadedCluster busy(2, 1 << 20);  // the log must still have the receipts of the lost calls
  SimulatedNode& leader = *busy.cluster.homes(0)[0];
  for (SimulatedNode& node : busy.cluster.nodes()) {
    node.flush_chance = kSlowFlushes;
    if (&node != &leader) busy.add_clients(node);
  }
  busy.await_writes_of_each_client(10);
  busy.cluster.crash(leader);
  busy.await_writes_of_each_client(10);
  busy.await_all_keys();
}

BOOST_AUTO_TEST_CASE(a_wait_for_credit_does_not_count_towards_the_default_timeout) {
  OverloadedCluster busy(1);
  for (SimulatedNode& node : busy.cluster.nodes()) {
    node.flush_chance = 0;
    for (const WriteKind kind : {WriteKind::kStrong, WriteKind::kTransaction}) busy.clients.push_back({&node, kind});
  }
  busy.max_writes = 30;
  busy.run_until([&, end = busy.cluster.now() + 7000 * consensus::kMillisecond] { return busy.cluster.now() > end; });
  BOOST_TEST(std::ranges::all_of(busy.clients, &OverloadedCluster::Client::waits));
  busy.await_all_keys();
}

BOOST_AUTO_TEST_CASE(a_leader_whose_flushes_hang_hands_over) {
  OverloadedCluster busy(1);
  SimulatedNode& leader = *busy.cluster.homes(0)[0];
  for (SimulatedNode& node : busy.cluster.nodes()) node.flush_chance = &node == &leader ? 0 : 1;
  busy.clients.push_back({&leader, WriteKind::kStrong});
  busy.await_writes_of_each_client(200);
  BOOST_TEST(!leader.member(0)->group().leads());
  busy.await_all_keys();
  busy.run_until([&] { return leader.member(0)->group().leads(); });
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
