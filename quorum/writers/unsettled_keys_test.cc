#include "quorum/writers/unsettled_keys.h"

#include <boost/test/unit_test.hpp>
#include <map>
#include <string>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(unsettled_keys_test)

namespace {

Record record_of(std::string_view key) {
  Record record;
  record.keys.push_back({.database = 0, .remove = false, .key = key, .elements = {}});
  return record;
}

}  // namespace

// A key that is settled by a record which has not committed is not settled.
BOOST_AUTO_TEST_CASE(a_key_counts_until_its_record_has_committed) {
  UnsettledKeys keys;
  BOOST_TEST(keys.empty());
  keys.add(record_of("a"));
  BOOST_TEST(keys.contains(hash64("a")));
  BOOST_TEST(!keys.contains(hash64("b")));
  BOOST_TEST(keys.unproposed());
  keys.proposed(7, false);
  BOOST_TEST(!keys.unproposed());
  keys.add(record_of("b"));
  BOOST_TEST(keys.unproposed());
  keys.committed(6);
  BOOST_TEST(keys.contains(hash64("a")));
  keys.committed(7);
  BOOST_TEST(!keys.contains(hash64("a")));
  BOOST_TEST(keys.contains(hash64("b")));
  keys.add(record_of("a"));
  keys.proposed(8, false);
  keys.committed(8);
  BOOST_TEST(keys.empty());
}

BOOST_AUTO_TEST_CASE(what_is_old_settles_alone) {
  UnsettledKeys keys;
  keys.add(record_of("old"));
  keys.age();
  keys.add(record_of("fresh"));
  keys.proposed(5, true);
  keys.committed(5);
  BOOST_TEST(!keys.contains(hash64("old")));
  BOOST_TEST(keys.contains(hash64("fresh")));
  BOOST_TEST(keys.unproposed());
}

BOOST_AUTO_TEST_CASE(many_keys_count_until_they_settle_and_a_clear_counts_for_all) {
  UnsettledKeys keys;
  Record record;
  std::vector<std::string> names(2 * LastWriteIndex::kExactKeys);
  for (size_t i = 0; i < names.size(); ++i) names[i] = std::to_string(i);
  for (const std::string& name : names)
    record.keys.push_back({.database = 0, .remove = false, .key = name, .elements = {}});
  keys.add(record);
  BOOST_TEST(std::ranges::all_of(names, [&keys](const std::string& name) { return keys.contains(hash64(name)); }));
  keys.proposed(1, false);
  keys.committed(1);
  BOOST_TEST(!keys.contains(hash64(names[0])));
  Record clear;
  clear.clears.push_back(3);
  keys.add(clear);
  BOOST_TEST(keys.contains(hash64("any")));
  keys.clear();
  BOOST_TEST(keys.empty());
}

BOOST_AUTO_TEST_CASE(answers_do_not_depend_on_when_they_are_asked_for) {
  Random random(1);
  UnsettledKeys keys;
  std::map<std::string, uint64_t> settled_by;
  uint64_t proposed = 0;
  uint64_t committed = 0;
  for (int step = 0; step < 20000; ++step) {
    const std::string key = std::to_string(random.below(12));
    if (random.chance(0.1)) BOOST_REQUIRE_EQUAL(keys.contains(hash64(key)), settled_by[key] > committed);
    keys.add(record_of(key));
    settled_by[key] = proposed + 1;
    if (random.chance(0.3)) keys.proposed(++proposed, false);
    if (random.chance(0.4) && committed < proposed) keys.committed(++committed);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
