#include "server/eval/database_operations.h"

#include <boost/test/unit_test.hpp>
#include <set>
#include <string>
#include <vector>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(database_operations_test, EvaluationFixture)

namespace {

using Names = std::set<std::string>;

Names scan_all(DatabaseOperations& databases) {
  Names names;
  uint64_t cursor = 0;
  do {
    std::vector<Scanned> found;
    databases.scan(0, cursor, 1, found);
    for (const Scanned& scanned : found) BOOST_TEST(names.emplace(scanned.key).second);
  } while (cursor != 0);
  return names;
}

std::string draw_key(DatabaseOperations& databases) {
  std::string_view key;
  return databases.random_key(0, databases.random_cursor(0), key) == Lookup::kFound ? std::string(key) : "none";
}

}  // namespace

BOOST_AUTO_TEST_CASE(all_three_layers_are_counted_scanned_and_drawn_from) {
  DatabaseOperations& databases = evaluation().databases();
  const KeyRef applied(0, "applied"), proposed(0, "proposed"), own(0, "own");
  begin();
  evaluation().strings().set(applied, "value");
  commit();
  evaluation().strings().set(proposed, "value");
  propose();
  begin();
  evaluation().strings().set(own, "value");
  BOOST_TEST(databases.count(0) == 3);
  BOOST_TEST((scan_all(databases) == Names{"applied", "proposed", "own"}));
  for (const KeyRef& key : {applied, own, proposed}) {
    BOOST_TEST(draw_key(databases) == key.name);
    evaluation().keys().remove(key);
  }
  BOOST_TEST(draw_key(databases) == "none");
  BOOST_TEST((databases.count(0) == 0 && scan_all(databases).empty()));
}

BOOST_AUTO_TEST_CASE(a_pending_clear_hides_the_applied_keys) {
  DatabaseOperations& databases = evaluation().databases();
  begin();
  evaluation().strings().set(KeyRef(0, "key"), "value");
  commit();
  databases.clear(0);
  propose();
  begin();
  BOOST_TEST((databases.count(0) == 0 && scan_all(databases).empty() && draw_key(databases) == "none"));
  databases.clear(0);
  BOOST_TEST(!record().has_effect(), "an empty database needs no clear");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
