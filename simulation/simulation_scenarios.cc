#include "simulation/simulation_scenarios.h"

#include <algorithm>

#include "base/hash.h"
#include "simulation/group_simulator.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

struct Scenario {
  Scenario(uint64_t seed, SimulatedCluster::Options options) : simulator(seed, std::move(options), true, statistics) {
    calm_down();
  }

  void step_until(absl::FunctionRef<bool()> condition) { CHECK(cluster.step_until(condition), cluster.describe()); }
  void restart(SimulatedNode& node, bool power_fails) {
    simulator.crash(node, power_fails);
    cluster.start(node);
    step_until([&] { return is_whole(node.member()->recovery()); });
  }
  void send(const SimulatedNode& node, const CommandWords& words) {
    cluster.enter(node).submit({1 + node.index, {{Level::kLocal}}, {words}},
                               [](const SimulatedReply& reply) { CHECK(reply.bytes.starts_with(':'), reply.bytes); });
  }
  void await_replies(const SimulatedNode& node) {
    step_until([&node] { return node.process->unanswered() == 0; });
  }
  void write(const SimulatedNode& node, const CommandWords& words) {
    send(node, words);
    await_replies(node);
  }
  void calm_down() {
    step_until([this] { return simulator.quiet(); });
    size_t flushed = 0;
    for (const SimulatedNode& node : cluster.nodes())
      cluster.interrupt(node).shard().checkpoint([&flushed](const Result<>& result) { flushed += result.ok(); });
    step_until([&] { return flushed == cluster.nodes().size() && simulator.quiet(); });
  }
  void check_convergence() {
    calm_down();
    const std::string wrong = check_join(simulator.history(), cluster);
    CHECK(wrong.empty(), wrong);
  }

  SimulationStatistics statistics;
  GroupSimulator simulator;
  SimulatedCluster& cluster = simulator.cluster();
};

Footprint footprint(const SimulatedNode& node, size_t message_bytes) {
  const auto row_bytes = [&](std::string_view key) {
    return node.keyspace().rows().find(0, key, hash64(key), true).row->payload().size();
  };
  KeyState counter;
  CHECK(node.keyspace().reader().state_of(0, "counter", counter));
  std::string scratch;
  return {.counter = std::string(value_of(counter.elements().front().versions, scratch).value_or("")),
          .retired = node.member()->retired_writers().size(),
          .clock_entries =
              std::max({node.member()->wire_clock().size(), node.keyspace().meta().applied().without_retired().size(),
                        node.member()->writers().held().without_retired().size(),
                        node.member()->writers().settled().without_retired().size()}),
          .logs = node.member()->writers().logs().logs().size(),
          .dictionary = node.keyspace().logs().size(),
          .row_bytes = std::max({row_bytes("counter"), row_bytes("hash"), row_bytes("new set")}),
          .message_bytes = message_bytes};
}

}  // namespace

Footprint run_restarts(uint64_t seed, size_t restarts) {
  constexpr size_t kRestartsInARow = 20;
  Random random(seed);
  Scenario run(seed, {});
  std::vector<SimulatedNode>& nodes = run.cluster.nodes();
  const auto increment = [&run](SimulatedNode& node) {
    run.write(node, {"incr", "counter"});
    run.write(node, {"hincrby", "hash", "field", "1"});
    CHECK(node.process->node().worker(0).journal().sync().ok());
  };
  increment(nodes[0]);
  for (size_t done = 0; done < restarts; ++done) {
    if (done % kRestartsInARow == 0) run.calm_down();
    SimulatedNode& node = nodes[random.below(nodes.size())];
    run.restart(node, random.chance(0.5));
    increment(node);
  }
  run.calm_down();
  run.restart(nodes[0], false);
  const consensus::Time announced = run.cluster.now() + 500 * consensus::kMillisecond;
  run.step_until([&] { return run.cluster.now() > announced; });
  run.calm_down();
  run.cluster.take_largest_message();
  increment(nodes[0]);
  run.write(nodes[0], {"sadd", "new set", "member"});
  run.check_convergence();
  return footprint(nodes[0], run.cluster.take_largest_message());
}

Healing run_backlog(uint64_t seed, unsigned nodes, size_t writes) {
  Scenario run(seed, {.nodes = nodes, .replicas = nodes, .log_bytes = uint64_t{64} << 10, .link_delays = 0});
  const SimulatedNode& leader = *run.cluster.any_leader();
  SimulatedNode& alone = run.cluster.nodes()[(leader.index + 1) % nodes];
  run.cluster.isolate(alone);
  Healing healing;
  const auto measure = [&] {
    uint64_t bytes = 0;
    for (const auto& [id, log] : alone.member()->writers().logs().logs()) bytes += log.memory_bytes();
    healing.memory_bytes = std::max(healing.memory_bytes, bytes);
  };
  for (size_t done = 1; done <= writes; ++done) {
    run.send(alone, {"hset", "hash", "field", std::string(500, 'v')});
    if (done % 10 == 0) run.await_replies(alone);
    if (done == writes / 2) run.restart(alone, false);
    measure();
  }
  healing.backlog_bytes = alone.member()->writers().backlog_bytes();
  run.cluster.heal();
  const WriterLogs& fetched = leader.member()->writers();
  run.step_until([&] { return !fetched.held().empty(); });
  run.step_until([&] {
    run.cluster.interrupt(leader);
    leader.member()->prefer_leader(alone.name, boot_ns());
    const uint64_t unsettled = fetched.backlog_bytes() - fetched.logs().bytes_above(leader.keyspace().meta().applied());
    healing.unsettled_bytes = std::max(healing.unsettled_bytes, unsettled);
    measure();
    return !leader.member()->serves();
  });
  healing.unspread_bytes = alone.member()->writers().logs().bytes_above(fetched.held());
  run.check_convergence();
  healing.rebuilds = run.statistics.shards[0].rebuilds;
  return healing;
}

uint64_t run_lost_cause(uint64_t seed) {
  Scenario run(seed, {.log_bytes = 1 << 20, .link_delays = 0});
  SimulatedNode& survivor = *run.cluster.any_leader();
  SimulatedNode& first = run.cluster.nodes()[(survivor.index + 1) % 3];
  SimulatedNode& second = run.cluster.nodes()[(survivor.index + 2) % 3];
  run.write(second, {"hset", "hash", "field", "old"});
  run.calm_down();
  const Clock before = survivor.member()->writers().held();
  run.cluster.cut(first.index, survivor.index);
  run.write(first, {"hset", "hash", "field", std::string(10'000, 'v')});
  run.step_until([&] { return second.keyspace().meta().applied().covers(first.keyspace().meta().applied()); });
  run.write(second, {"hset", "hash", "field", "new"});
  run.step_until([&] { return survivor.member()->writers().held() != before; });
  for (SimulatedNode* const node : {&first, &second}) run.simulator.crash(*node, true);
  for (SimulatedNode* const node : {&first, &second}) run.cluster.start(*node);
  run.cluster.heal();
  run.check_convergence();
  return run.statistics.shards[0].orphans;
}

}  // namespace capstan
