#include "cluster/map/even_placement.h"

#include <boost/test/unit_test.hpp>
#include <set>

#include "base/hash.h"
#include "base/random.h"
#include "cluster/membership/map_changes.h"

namespace capstan::cluster {

BOOST_AUTO_TEST_SUITE(even_placement_test)

namespace {

bool is_any_node(std::string_view) { return true; }

// A cluster whose moves end at once.
struct GrowingCluster {
  explicit GrowingCluster(const std::vector<std::string>& zones, uint32_t shards = 1) {
    Document document{{}, 3};
    for (const std::string& zone : zones) document.founders.push_back({next_name(), named, zone});
    map = first_map(document, {}, ShardLayout::even(shards));
  }

  std::string next_name() { return "n" + std::to_string(++named); }

  // Each of the changes returns the number of replicas that it has copied.
  size_t finish(const Result<>& changed) {
    BOOST_REQUIRE_MESSAGE(changed.ok(), (changed ? "" : changed.error().message));
    size_t copies = 0;
    for (auto& [id, shard] : map.shards) {
      for (const PlacedReplica& replica : shard.target) copies += shard.find(replica.node) == nullptr;
      shard.replicas = shard.target;
    }
    ++map.epoch;
    return copies;
  }
  size_t edit(const std::function<void(ShardLayout&)>& change) {
    ShardLayout layout = map.layout;
    change(layout);
    return finish(set_layout(map, layout, [](std::string_view node) { return hash64(node); }));
  }
  size_t end_transfer() {
    const size_t copies = edit([](ShardLayout& layout) { layout.enter(TransferPhase::kAcquired); });
    return copies + edit([](ShardLayout& layout) { layout.end_transfer(); });
  }
  size_t split() {
    const auto slots_of = [](const auto& shard) { return shard.second.slots.size(); };
    const auto [id, widest] = *std::ranges::max_element(map.layout.shards, {}, slots_of);
    const size_t copies = edit([source = id, slots = widest.slots](ShardLayout& layout) {
      BOOST_REQUIRE(layout.begin_split(source, std::nullopt).ok());
      layout.begin_copying(static_cast<Slot>(slots.first + slots.size() / 2));
    });
    BOOST_TEST(copies == 0u, "other replicas stay while the new shard copies");
    return end_transfer();
  }
  size_t merge() {
    const ShardId next = map.layout.slot_table()->shard_after(0).value();
    edit([next](ShardLayout& layout) { BOOST_REQUIRE(layout.begin_merge(0, next).ok()); });
    return end_transfer();
  }
  void split_to(uint32_t shards) {
    while (map.layout.slot_table()->size() < shards) split();
  }
  size_t join(const std::string& zone = "") {
    const std::string name = next_name();
    return finish(add_node(map, {.name = name, .host = name, .zone = zone}));
  }
  size_t set(const std::map<std::string, std::string>& values) {
    return finish(set_settings(map, values, is_any_node));
  }

  // By node, in the shards that own slots.
  std::map<std::string, size_t> count(bool only_leaders, std::string_view zone = "") const {
    std::map<std::string, size_t> counts;
    for (const MapNode& node : map.nodes) {
      if (node.zone.starts_with(zone)) counts[node.name] = 0;
    }
    for (const auto& [id, shard] : map.shards) {
      for (size_t i = 0; !map.layout.is_retired(id) && i < (only_leaders ? 1 : shard.target.size()); ++i) {
        if (counts.contains(shard.target[i].node)) ++counts[shard.target[i].node];
      }
    }
    return counts;
  }
  bool is_even(std::string_view zone = "") const {
    return std::ranges::all_of(std::array{false, true}, [&](bool only_leaders) {
      std::set<size_t> shares;
      for (const auto& [node, share] : count(only_leaders, zone)) shares.insert(share);
      return *shares.rbegin() - *shares.begin() <= 1;
    });
  }
  std::multiset<std::string> zones_of(ShardId id) const {
    std::multiset<std::string> zones;
    for (const PlacedReplica& replica : map.shards.at(id).target) zones.insert(map.find(replica.node)->zone);
    return zones;
  }

  uint64_t named = 0;
  ClusterMap map;
};

}  // namespace

BOOST_AUTO_TEST_CASE(splits_keep_the_cluster_even_without_moving_a_replica) {
  for (size_t nodes = 1; nodes <= 9; ++nodes) {
    GrowingCluster cluster{std::vector<std::string>(nodes)};
    for (int shards = 2; shards <= 20; ++shards) {
      BOOST_TEST(cluster.split() == 0u);
      BOOST_TEST(cluster.is_even(), shards << " shards on " << nodes << " nodes");
    }
  }
}

BOOST_AUTO_TEST_CASE(the_ring_places_the_initial_shards_until_the_first_split) {
  GrowingCluster cluster(std::vector<std::string>(5), 8);
  BOOST_TEST(!cluster.is_even());
  BOOST_TEST(cluster.finish(rebalance(cluster.map, is_any_node)) == 0u);
  cluster.split();
  BOOST_TEST(cluster.is_even());
}

BOOST_AUTO_TEST_CASE(only_the_replicas_of_a_joining_or_leaving_node_move) {
  for (const uint32_t shards : {2u, 8u, 37u}) {
    GrowingCluster cluster(std::vector<std::string>(1));
    cluster.split_to(shards);
    while (cluster.named < 9) {
      const size_t copies = cluster.join();
      BOOST_TEST(copies == cluster.count(false).at("n" + std::to_string(cluster.named)));
      BOOST_TEST(cluster.is_even());
    }
    for (const char* const name : {"n1", "n5", "n9", "n2"}) {
      const size_t held = cluster.count(false).at(name);
      BOOST_TEST(cluster.finish(remove_node(cluster.map, name, is_any_node)) <= held + 1);
      BOOST_TEST(cluster.is_even());
    }
  }
}

BOOST_AUTO_TEST_CASE(a_merge_moves_fewer_replicas_than_a_shard_has_and_leaves_the_retired_ones) {
  GrowingCluster cluster(std::vector<std::string>(5));
  cluster.split_to(16);
  while (cluster.map.layout.slot_table()->size() > 1) {
    const ShardId merged = cluster.map.layout.slot_table()->shard_after(0).value();
    const ReplicaSet before = cluster.map.shards.at(merged).target;
    BOOST_TEST(cluster.merge() < 3u);
    BOOST_TEST(cluster.is_even());
    BOOST_TEST((cluster.map.shards.at(merged).target == before));
  }
}

BOOST_AUTO_TEST_CASE(zones_count_before_shares) {
  GrowingCluster cluster({"a/1", "a/1", "a/2", "a/2", "b/1"});
  cluster.split_to(12);
  for (const auto& [id, shard] : cluster.map.shards)
    BOOST_TEST((cluster.zones_of(id) == std::multiset<std::string>{"a/1", "a/2", "b/1"}));
  BOOST_TEST(cluster.is_even("a"));
  BOOST_TEST(cluster.join("c/1") == 12u);
  for (const auto& [id, shard] : cluster.map.shards)
    BOOST_TEST((cluster.zones_of(id).contains("b/1") && cluster.zones_of(id).contains("c/1")));
  BOOST_TEST(cluster.is_even("a"));
}

BOOST_AUTO_TEST_CASE(the_policy_decides_on_data_centres_voters_and_leaders) {
  GrowingCluster cluster({"east/1", "east/1", "east/2", "east/2", "west", "west", "north"});
  cluster.split_to(10);
  cluster.set({{"replicas", "east 2 west 1"}, {"voter-dcs", "east"}, {"leader-zone", "east/2"}});
  for (const auto& [id, shard] : cluster.map.shards) {
    BOOST_TEST((cluster.zones_of(id) == std::multiset<std::string>{"east/1", "east/2", "west"}));
    BOOST_TEST(cluster.map.find(shard.target[0].node)->zone == "east/2");
    for (const PlacedReplica& replica : shard.target)
      BOOST_TEST(replica.voter == (cluster.map.find(replica.node)->zone != "west"));
  }
  for (const char* const zone : {"east/1", "east/2", "west"}) BOOST_TEST(cluster.is_even(zone));
  cluster.set({{"replicas", "1"}, {"voter-dcs", "north"}, {"leader-zone", ""}});
  BOOST_TEST(cluster.count(true).at("n7") == 10u);
  BOOST_TEST(!set_settings(cluster.map, {{"replicas", "east 2"}}, is_any_node).ok());
}

BOOST_AUTO_TEST_CASE(a_named_node_leads_all_shards) {
  for (const size_t shards : {1, 2, 9}) {
    GrowingCluster cluster({"a", "a", "b", "b", "c", "c"});
    cluster.split_to(shards);
    const auto check = [&cluster](const std::string& leader) {
      for (const auto& [id, shard] : cluster.map.shards) {
        BOOST_TEST(shard.target[0].node == leader);
        BOOST_TEST((cluster.zones_of(id) == std::multiset<std::string>{"a", "b", "c"}));
      }
    };
    for (const char* const leader : {"n4", "n3", "n6"}) {
      cluster.set({{"leader-zone", leader}});
      check(leader);
    }
    cluster.split_to(shards + 3);
    check("n6");
    const auto is_refused = [&cluster](const std::map<std::string, std::string>& settings) {
      ClusterMap copy = cluster.map;
      return !set_settings(copy, settings, is_any_node).ok();
    };
    BOOST_TEST(is_refused({{"leader-zone", "n9"}}));
    BOOST_TEST(is_refused({{"voter-dcs", "a b"}}));
    BOOST_TEST(is_refused({{"replicas", "a 2 b 1"}}));
  }
}

BOOST_AUTO_TEST_CASE(a_pinned_shard_stays_until_a_rebalance) {
  GrowingCluster cluster(std::vector<std::string>(6));
  cluster.split_to(2);
  const ReplicaSet other = cluster.map.shards.at(1).target;
  cluster.finish(move_replica(cluster.map, 0, cluster.map.shards.at(0).target[0].node, other[0].node, is_any_node));
  const ReplicaSet pinned = cluster.map.shards.at(0).target;
  cluster.split_to(5);
  cluster.join();
  BOOST_TEST((cluster.map.shards.at(0).target == pinned));
  cluster.finish(rebalance(cluster.map, is_any_node));
  BOOST_TEST((cluster.is_even() && !cluster.map.shards.at(0).pinned));
}

BOOST_AUTO_TEST_CASE(after_any_change_each_rack_is_even_and_a_rebalance_changes_nothing) {
  const std::string zones[] = {"a/1", "a/2", "b/1", "b/2", "c/1"};
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    Random random(seed);
    GrowingCluster cluster({zones[0], zones[random.below(5)], zones[random.below(5)]});
    cluster.split();
    for (int step = 0; step < 30; ++step) {
      if (random.chance(0.3)) cluster.join(zones[random.below(5)]);
      if (random.chance(0.2)) cluster.set({{"replicas", std::to_string(1 + random.below(5))}});
      random.chance(0.3) && cluster.map.layout.slot_table()->size() > 1 ? cluster.merge() : cluster.split();
      for (const MapNode& node : cluster.map.nodes) {
        const std::map<std::string, size_t> shares = cluster.count(false, node.zone);
        for (const auto& [other, share] : shares) BOOST_TEST(share <= shares.at(node.name) + 1, "seed " << seed);
      }
      ClusterMap again = cluster.map;
      BOOST_REQUIRE_MESSAGE(rebalance(again, is_any_node) && again == cluster.map, "seed " << seed);
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
