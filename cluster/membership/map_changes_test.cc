#include "cluster/membership/map_changes.h"

#include <boost/test/unit_test.hpp>
#include <set>

#include "base/random.h"
#include "cluster/map/move_planner.h"

namespace capstan::cluster {

BOOST_AUTO_TEST_SUITE(map_changes_test)

namespace {

bool all_up(std::string_view) { return true; }

Node numbered_node(uint64_t number) { return {"n" + std::to_string(number), "host" + std::to_string(number)}; }

ClusterMap founded_map(uint64_t nodes, uint32_t shards) {
  Document document{{}, 3};
  for (uint64_t number = 1; number <= nodes; ++number)
    document.founders.push_back({numbered_node(number).name, number});
  return first_map(document, {}, ShardLayout::even(shards));
}

// Every node completes its phases at once.
bool advance_all(ClusterMap& map) {
  NodeProgress progress{map.epoch++, true};
  for (ShardId id = 0; id < map.shards.size(); ++id) progress.completed[id] = map.shards.at(id).phase_epoch;
  return advance_moves(map, [&progress](std::string_view) { return &progress; });
}

Result<> change_at_random(ClusterMap& map, Random& random) {
  const auto any_name = [&random] { return numbered_node(1 + random.below(7)).name; };
  ++map.epoch;
  if (random.chance(0.4)) return add_node(map, numbered_node(1 + random.below(7)));
  if (random.chance(0.2)) return drain_node(map, any_name(), all_up);
  if (random.chance(0.2)) return remove_node(map, any_name(), all_up);
  if (random.chance(0.3)) return set_settings(map, {{"replicas", std::to_string(1 + random.below(5))}}, all_up);
  const std::string name = any_name();
  if (random.chance(0.9)) return move_replica(map, 0, name, any_name(), all_up);
  const Result<ForcedShards> forced = force_new_cluster(map, std::vector{name, any_name()});
  return forced ? Result<>() : forced.error();
}

}  // namespace

BOOST_AUTO_TEST_CASE(the_nth_node_takes_about_one_nth_of_the_replicas_and_nothing_else_moves) {
  for (uint64_t nodes = 4; nodes <= 9; ++nodes) {
    ClusterMap map = founded_map(nodes - 1, 256);
    BOOST_REQUIRE(add_node(map, numbered_node(nodes)).ok());
    uint64_t moved = 0;
    for (const auto& [id, shard] : map.shards) {
      for (const PlacedReplica& replica : shard.target) {
        if (shard.find(replica.node) != nullptr) continue;
        BOOST_TEST(replica.node == numbered_node(nodes).name);
        ++moved;
      }
    }
    BOOST_TEST((moved * nodes > 768 * 3 / 4 && moved * nodes < 768 * 5 / 4), moved << " at " << nodes << " nodes");
  }
}

BOOST_AUTO_TEST_CASE(a_change_that_would_lose_a_majority_is_refused) {
  const IsUp without_n3 = [](std::string_view node) { return node != "n3"; };
  for (const auto change : {drain_node, remove_node}) {
    ClusterMap map = founded_map(3, 2);
    BOOST_TEST(change(map, "n2", without_n3).error().message.starts_with("shard 0 would have no majority"));
    map = founded_map(1, 2);
    BOOST_TEST(!change(map, "n1", all_up).ok());
  }
}

BOOST_AUTO_TEST_CASE(overlapping_changes_keep_the_map_valid_and_come_to_an_end) {
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    Random random(seed);
    ClusterMap map = founded_map(3, 4);
    for (int step = 0; step < 100; ++step) {
      if (ClusterMap next = map; random.chance(0.4) && change_at_random(next, random)) map = next;
      const Result<ClusterMap> decoded = ClusterMap::decode(map.encode());
      BOOST_REQUIRE_MESSAGE(decoded && *decoded == map, "seed " << seed << ", step " << step);
      advance_all(map);
      std::set<std::string> copying;
      for (const auto& [id, shard] : map.shards) {
        for (const std::string& node : shard.participants())
          BOOST_TEST((shard.expects_data_on(node) || copying.insert(node).second));
      }
    }
    for (int step = 0; advance_all(map); ++step) BOOST_REQUIRE_LT(step, 100);
    BOOST_TEST(!map.has_work(), "seed " << seed);
  }
}

BOOST_AUTO_TEST_CASE(a_damaged_map_is_rejected) {
  const std::string bytes = founded_map(3, 2).encode();
  for (size_t at = 0; at < bytes.size(); ++at) {
    std::string changed = bytes;
    changed[at] ^= 1;
    BOOST_TEST((!ClusterMap::decode(changed) && !ClusterMap::decode(bytes.substr(0, at))));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
