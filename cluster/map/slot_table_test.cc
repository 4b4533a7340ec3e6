#include "cluster/map/slot_table.h"

#include <boost/test/unit_test.hpp>

#include "cluster/membership/map_changes.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(slot_table_test)

BOOST_AUTO_TEST_CASE(an_even_table_has_consecutive_ranges_of_all_slots) {
  for (const uint32_t shards : {1U, 2U, 3U, 7U, 16U, 1000U, 16384U}) {
    const SlotTable table = SlotTable::even(shards);
    ShardId last = 0;
    for (Slot slot = 0; slot < kSlots; ++slot) {
      const ShardId shard = table.shard_of(slot);
      BOOST_REQUIRE(shard == last || shard == last + 1);
      BOOST_REQUIRE(shard == slot * shards / kSlots);  // stored data depends on this division
      if (shard != last) BOOST_REQUIRE_EQUAL(table.slots_of(shard).first, slot);
      last = shard;
    }
    BOOST_TEST(last == shards - 1);
    BOOST_TEST(table.size() == shards);
    BOOST_TEST(table.slots_of(0).first == 0);
  }
}

BOOST_AUTO_TEST_CASE(ids_need_not_be_consecutive_or_in_slot_order) {
  const SlotTable table = SlotTable::from_ranges(9, {{2, {101, kSlots}}, {7, {0, 100}}, {0, {100, 101}}}).value();
  BOOST_TEST(table.epoch() == 9U);
  BOOST_TEST(table.size() == 3U);
  BOOST_TEST(table.ids() == (std::vector<ShardId>{0, 2, 7}));
  BOOST_TEST((table.ranges() == std::vector<SlotTable::Range>{{7, {0, 100}}, {0, {100, 101}}, {2, {101, kSlots}}}));
  for (Slot slot = 0; slot < kSlots; ++slot) BOOST_REQUIRE(table.slots_of(table.shard_of(slot)).contains(slot));
  BOOST_TEST((table.shard_after(7) == 0U && table.shard_after(0) == 2U && !table.shard_after(2)));
  for (const int64_t id : {0, 2, 7}) BOOST_TEST(table.contains(id));
  for (const int64_t id : {-1L, 1L, 6L, 8L, 1L << 32}) BOOST_TEST(!table.contains(id));
}

BOOST_AUTO_TEST_CASE(ranges_must_cover_each_slot_once) {
  const auto error = [](std::vector<SlotTable::Range> ranges) {
    return SlotTable::from_ranges(1, std::move(ranges)).error().message;
  };
  BOOST_TEST(error({}).ends_with("slot 0 has no shard"));
  BOOST_TEST(error({{0, {0, 10}}}).ends_with("slot 10 has no shard"));
  BOOST_TEST(error({{0, {0, 10}}, {1, {11, kSlots}}}).ends_with("slot 10 has no shard"));
  BOOST_TEST(error({{0, {0, 10}}, {1, {9, kSlots}}}).ends_with("slot 9 has two shards"));
  BOOST_TEST(error({{0, {0, 10}}, {0, {10, kSlots}}}).ends_with("shard 0 has two ranges"));
  BOOST_TEST(error({{1, {0, kSlots}}}).ends_with("shard 0 is missing"));
  BOOST_TEST(error({{0, {0, kSlots}}, {1, {kSlots, kSlots}}}).ends_with("out of bounds"));
  BOOST_TEST(error({{0, {0, kSlots + 1}}}).ends_with("out of bounds"));
  BOOST_TEST(error({{0, {0, 10}}, {SlotTable::kIdLimit, {10, kSlots}}}).ends_with("out of bounds"));
}

BOOST_AUTO_TEST_CASE(the_cluster_map_gives_its_table_but_stores_only_even_ones) {
  cluster::Document document;
  document.founders.push_back({.node = "n1", .life = 1});
  document.replicas = 1;
  cluster::ClusterMap map = cluster::first_map(document, {}, 2);
  BOOST_TEST((map.slot_table()->ranges() == SlotTable::even(2).ranges()));
  BOOST_TEST(cluster::ClusterMap::decode(map.encode()).ok());

  map.epoch = 5;
  std::swap(map.shards[0].first_slot, map.shards[1].first_slot);
  std::swap(map.shards[0].last_slot, map.shards[1].last_slot);
  BOOST_TEST(map.slot_table()->epoch() == 5U);
  BOOST_TEST(map.slot_table()->shard_of(0) == 1U);
  BOOST_TEST(!cluster::ClusterMap::decode(map.encode()).ok());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
