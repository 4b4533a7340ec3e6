// State transfers into a site that was cut off for long, in the layouts of docs/guide/regions.md. The link flaps,
// nodes crash and clients write. After every loop iteration, the site must have a whole copy.

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(site_transfer_simulation_test)

namespace {

using Zones = std::vector<std::string>;
const Zones kTwoSites = {"east", "east", "east", "west", "west", "west"};
const Zones kPairInTheWest = {"east", "west", "west"};
const Zones kTwoMachines = {"east", "west"};
const Zones kThreeRegions = {"east", "north", "west"};

SimulatedCluster::Options options_for(const Zones& zones) {
  const auto nodes = static_cast<unsigned>(zones.size());
  SimulatedCluster::Options options{.nodes = nodes, .replicas = nodes, .log_bytes = 4096, .link_delays = 0};
  options.fixed_delay = consensus::kMillisecond;
  options.zones = zones;
  if (zones != kThreeRegions) options.cluster_lines = {"voter-dcs east"};
  return options;
}

bool has_previous_file(const SimulatedNode& node) {
  return node.disk->files().exists(kSimulatedDirectory + "/shards/0" + kPreviousDataFile);
}

struct Sites : SimulationObserver {
  Sites(uint64_t seed, const Zones& zones) : random(seed), cluster(seed, options_for(zones), *this) {
    await([&] {
      const SimulatedNode* const leader = cluster.any_leader();
      const size_t voters = zones == kThreeRegions ? 3 : static_cast<size_t>(std::ranges::count(zones, "east"));
      return leader != nullptr && leader->member()->group().configuration().voters().size() == voters &&
             cluster.map()->shards.at(0).phase == cluster::MovePhase::kNone;
    });
    overwrite('a');
    converge();
    for (SimulatedNode& node : cluster.nodes()) {
      if (zones[node.index] == "west") west.push_back(&node);
    }
    cut();
    for (char letter = 'b'; letter <= 'e'; ++letter) overwrite(letter);
    for (const SimulatedNode* const node : west) BOOST_REQUIRE(increment(*node).starts_with(':'));
    run_ms(300);
  }

  void turned(const SimulatedNode&) override {
    size_t copies = 0;
    size_t transfers = 0;
    for (const SimulatedNode* const node : west) {
      if (node->member() == nullptr) return;  // it is starting
      const bool has_previous = has_previous_file(*node);
      has_kept_a_file |= has_previous;
      transfers += node->member()->recovery() == RecoveryState::kTransferring ? 1 : 0;
      copies += node->member()->recovery() != RecoveryState::kTransferring || has_previous ? 1 : 0;
    }
    has_lost_its_copy |= !west.empty() && copies == 0;
    most_transfers = std::max(most_transfers, transfers);
  }

  void await(absl::FunctionRef<bool()> condition) {
    if (!cluster.step_until(condition)) BOOST_FAIL(cluster.describe());
  }
  void run_ms(uint64_t ms) {
    for (uint64_t i = 0; i < 2 * ms; ++i) cluster.step();
  }
  void overwrite(char letter) {
    for (int i = 0; i < 40; ++i) {
      const CommandWords words = {"set", std::to_string(i), std::string(30'000, letter)};
      await([&] { return cluster.call(cluster.nodes()[0], {1, {}, {words}}) == "+OK\r\n"; });
    }
  }
  std::string increment(const SimulatedNode& node) {
    const Consistency level{{.level = Level::kEventual, .write = {Quorum::Kind::kLocalQuorum}}};
    std::string reply = cluster.call(node, {2 + node.index, level, {{"incr", "counter"}}});
    ++attempts;
    acknowledged += reply.starts_with(':') ? 1 : 0;
    return reply;
  }
  // Until the transfers have ended, one connection sets a key, and then another one reads or deletes it. Returns how
  // often that one missed the key.
  int count_missed_writes() {
    const Quorum local{Quorum::Kind::kLocalQuorum};
    const Consistency write{{.level = Level::kEventual, .write = local}};
    const Consistency read{{.level = Level::kEventual, .read = local}};
    int missed = 0;
    int rounds = 0;
    cluster.heal();
    await([&] {
      const bool is_last = has_transferred();
      const SimulatedNode& node = *west[random.below(west.size())];
      const std::string key = "fresh" + std::to_string(++rounds);
      // The east's writes keep the records for the west on their way.
      cluster.call(cluster.nodes()[0], {1, {{.level = Level::kLocal}}, {{"set", "load", std::string(300, 'l')}}});
      BOOST_REQUIRE(cluster.call(node, {10 + node.index, write, {{"set", key, "v"}}}) == "+OK\r\n");
      const bool deletes = west.size() == 1 && random.chance(0.5);  // a write sees only its own replica
      const std::string found =
          cluster.call(node, {20 + node.index, deletes ? write : read, {{deletes ? "del" : "exists", key}}});
      BOOST_REQUIRE_MESSAGE(found.starts_with(':'), found << cluster.describe());
      missed += found == ":0\r\n" ? 1 : 0;
      return is_last;
    });
    return missed;
  }
  void cut() {
    for (const SimulatedNode* const node : west) {
      for (unsigned other = 0; other < west.front()->index; ++other) {
        cluster.cut(node->index, other);
        cluster.cut(other, node->index);
      }
    }
    run_ms(500);
  }
  bool is_transferring() const {
    return std::ranges::any_of(
        west, [](const SimulatedNode* node) { return node->member()->recovery() == RecoveryState::kTransferring; });
  }
  bool has_transferred() const {
    return std::ranges::all_of(west, [](auto* node) { return node->member()->rebuilds().totals().transfers > 0; });
  }
  bool has_converged() {
    return std::ranges::all_of(cluster.nodes(), [&](const SimulatedNode& node) {
      return is_whole(node.member()->recovery()) &&
             node.keyspace().meta().applied() == cluster.nodes()[0].keyspace().meta().applied();
    });
  }
  void converge() {
    cluster.heal();
    await([&] { return has_converged(); });
    for (const SimulatedNode* const node : west) {
      BOOST_TEST((node->keyspace().slots().merkle_leaves() == cluster.nodes()[0].keyspace().slots().merkle_leaves()));
      BOOST_TEST(!has_previous_file(*node));
    }
    const int count = std::stoi(cluster.call(cluster.nodes()[0], {1, {}, {{"incrby", "counter", "0"}}}).substr(1));
    BOOST_TEST((acknowledged <= count && count <= attempts), count << " of " << acknowledged << " increments");
  }
  // The link returns for a part of a transfer. Then the site restarts, as in a failover.
  void flap() {
    cluster.heal();
    await([&] { return is_transferring() || has_converged(); });
    run_ms(random.below(random.chance(0.7) ? 15 : 200));
    cut();
    for (SimulatedNode* const node : west) {
      if (west.size() > 1 && random.chance(0.5)) continue;
      cluster.interrupt(*node).shard().checkpoint([](const Result<>&) {});
      run_ms(random.below(100));
      cluster.crash(*node);
      cluster.start(*node);
    }
    await([&] { return std::ranges::any_of(west, [](auto* node) { return is_whole(node->member()->recovery()); }); });
    increment(*west[random.below(west.size())]);
  }

  Random random;
  std::vector<SimulatedNode*> west;
  int attempts = 0;
  int acknowledged = 0;
  size_t most_transfers = 0;
  bool has_lost_its_copy = false;
  bool has_kept_a_file = false;
  SimulatedCluster cluster;
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_site_keeps_a_whole_copy_while_the_link_flaps) {
  uint64_t restored = 0;
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 3, .deep = 60}); ++seed) {
    for (const Zones& zones : {kTwoSites, kPairInTheWest, kTwoMachines, kThreeRegions}) {
      BOOST_TEST_CONTEXT("seed " << seed << ", " << zones.size() << " nodes, the second in " << zones[1]) {
        Sites sites(seed, zones);
        for (int i = 0; i < 4; ++i) sites.flap();
        sites.converge();
        BOOST_TEST((!sites.has_lost_its_copy && sites.most_transfers > 0));
        restored += sites.west.back()->disk->restored_stores();
      }
    }
  }
  BOOST_TEST(restored > 0U);
}

BOOST_AUTO_TEST_CASE(replicas_take_turns_and_their_clients_get_no_error) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 2, .deep = 40}); ++seed) {
    for (const Zones& zones : {kTwoSites, kPairInTheWest, kTwoMachines}) {
      BOOST_TEST_CONTEXT("seed " << seed << ", " << zones.size() << " nodes") {
        Sites sites(seed, zones);
        sites.cluster.heal();
        sites.await([&] {
          const std::string reply = sites.increment(*sites.west[sites.random.below(sites.west.size())]);
          BOOST_REQUIRE_MESSAGE(reply.starts_with(':'), reply << sites.cluster.describe());
          return sites.has_transferred();
        });
        sites.converge();
        BOOST_TEST(sites.most_transfers == 1U);
        BOOST_TEST(sites.has_kept_a_file == (sites.west.size() == 1));
      }
    }
  }
}

BOOST_AUTO_TEST_CASE(the_other_site_stands_in_while_one_replica_is_down_and_one_transfers) {
  Sites sites(1, kTwoSites);
  sites.cluster.crash(*sites.west.back());
  sites.west.pop_back();
  sites.cluster.heal();
  const Consistency read{{.level = Level::kEventual, .read = {Quorum::Kind::kLocalQuorum}}};
  sites.await([&] {
    const bool is_last = sites.has_transferred();
    for (const SimulatedNode* const node : sites.west) {
      BOOST_REQUIRE(sites.increment(*node).starts_with(':'));
      BOOST_REQUIRE_EQUAL(sites.cluster.call(*node, {20 + node->index, read, {{"exists", "counter"}}}), ":1\r\n");
    }
    return is_last;
  });
}

BOOST_AUTO_TEST_CASE(a_replica_counts_only_with_the_writes_that_were_acknowledged_in_its_place) {
  const uint64_t seeds = test_size({.sanitized = 1, .usual = 6, .deep = 60});
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    for (const Zones& zones : {kPairInTheWest, kTwoMachines, kThreeRegions})
      BOOST_TEST(Sites(seed, zones).count_missed_writes() == 0, "seed " << seed << ", the second in " << zones[1]);
  }
  if (kSanitized) return;
  // Only a few seeds have a write in flight at the moment when the transfer ends.
  constexpr uint64_t kMostSeeds = 100;
  const ActiveMutant scope(RebuildMutant::kCountsAtOnce);
  uint64_t seed = 1;
  while (seed <= kMostSeeds && Sites(seed, kTwoMachines).count_missed_writes() == 0) ++seed;
  BOOST_TEST(seed <= kMostSeeds, "the mutant is not caught");
}

BOOST_AUTO_TEST_CASE(both_rules_are_needed) {
  for (const RebuildMutant mutant : {RebuildMutant::kSkipsTurn, RebuildMutant::kDropsLastCopy}) {
    Sites sites(1, mutant == RebuildMutant::kSkipsTurn ? kTwoSites : kTwoMachines);
    const ActiveMutant scope(mutant);
    sites.converge();
    BOOST_TEST((sites.has_lost_its_copy || sites.most_transfers > 1));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
