#include "cluster/map/slot_table.h"

#include <boost/test/unit_test.hpp>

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

BOOST_AUTO_TEST_CASE(a_spare_shard_is_open_and_owns_nothing) {
  const SlotTable table = SlotTable::from_ranges(2, {{0, {0, 10}}, {5, {10, kSlots}}}, {3, 9}).value();
  BOOST_TEST(table.size() == 2U);
  BOOST_TEST(table.open_ids() == (std::vector<ShardId>{0, 3, 5, 9}));
  BOOST_TEST((table.is_open(9) && !table.contains(9) && !table.is_open(4) && !table.is_open(-1)));
  BOOST_TEST(table.slots_of(9).size() == 0U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
