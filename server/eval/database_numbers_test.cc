#include "server/eval/database_numbers.h"

#include <boost/test/unit_test.hpp>
#include <numeric>

#include "base/random.h"
#include "base/slot.h"
#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(database_numbers_test)

BOOST_AUTO_TEST_CASE(only_permutations_are_read) {
  BOOST_TEST(slot_of(kDatabaseMapKey) == kDatabaseMapSlot);
  BOOST_TEST(DatabaseMap::parse("0123456789abcdef")->is_identity());
  for (const char* text : {"", "10", "0023456789abcdef", "0123456789abcdeg", "0123456789abcdef0"})
    BOOST_TEST(!DatabaseMap::parse(text), text);
}

// Records with any number of swaps are proposed, dropped and applied at random.
BOOST_FIXTURE_TEST_CASE(each_layer_shows_its_swaps, EvaluationFixture) {
  using Model = std::array<Database, kUserDatabases>;
  const auto matches = [](DatabaseMap map, const Model& model) {
    for (Database number = 0; number < kUserDatabases; ++number) {
      if (map.stored(number) != model[number] || map.selected(model[number]) != number) return false;
    }
    return DatabaseMap::parse(map.text()) == map && map.stored(kSessionDatabase) == kSessionDatabase;
  };
  Random random(1);
  DatabaseNumbers& numbers = evaluation().numbers();
  std::deque<Model> states(1);  // the applied one, and one for each pending record
  std::iota(states[0].begin(), states[0].end(), 0);
  for (int step = 0; step < 2000; ++step) {
    begin();
    BOOST_REQUIRE(evaluation().saw_pending() == (states.size() > 1));
    Model own = states.back();
    for (uint64_t swaps = random.below(3); swaps > 0; --swaps) {
      const auto draw = [&] { return static_cast<Database>(random.below(step < 1000 ? 3 : kUserDatabases)); };
      const Database first = draw(), second = draw();
      numbers.swap(first, second);
      std::swap(own[first], own[second]);
    }
    BOOST_REQUIRE(matches(numbers.current(), own));
    if (random.below(4) != 0 && !propose().empty()) states.push_back(own);
    for (; !all_applied() && random.below(2) == 0; states.pop_front()) apply_one();
    BOOST_REQUIRE(matches(numbers.at(true), states.back()));
    BOOST_REQUIRE(matches(numbers.at(false), states.front()));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
