#include "server/execution/resharding/transfer_driver.h"

#include <boost/test/unit_test.hpp>
#include <map>

namespace capstan {

BOOST_AUTO_TEST_SUITE(transfer_driver_test)

namespace {

Slot halve(SlotRange slots, const std::map<Slot, uint64_t>& sizes) {
  std::vector<uint64_t> bytes(kSlots);
  for (const auto& [slot, size] : sizes) bytes[slot] = size;
  return halving_slot(slots, bytes);
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_split_halves_the_bytes_of_its_own_slots) {
  BOOST_TEST(halve({}, {{10, 5}, {11, 5}, {12, 4}, {13, 6}}) == 12);
  BOOST_TEST(halve({}, {{10, 100}, {11, 1}, {12, 1}}) == 11);
  BOOST_TEST(halve({100, 200}, {{99, 1000}, {110, 1}, {111, 1}, {200, 1000}}) == 111);
}

BOOST_AUTO_TEST_CASE(of_equally_good_slots_the_nearest_to_the_middle_is_taken) {
  BOOST_TEST(halve({}, {}) == 8192);
  BOOST_TEST(halve({100, 200}, {{120, 9}}) == 150);
  BOOST_TEST(halve({100, 200}, {{110, 1}, {120, 1}}) == 120);
  BOOST_TEST(halve({100, 200}, {{180, 1}, {190, 1}}) == 181);
}

BOOST_AUTO_TEST_CASE(both_parts_get_a_slot) {
  BOOST_TEST(halve({0, 2}, {{0, 9}}) == 1);
  BOOST_TEST(halve({kSlots - 2, kSlots}, {{kSlots - 1, 9}}) == kSlots - 1);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
