#include "server/eval/string_operations.h"

#include <boost/test/unit_test.hpp>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(string_operations_test, EvaluationFixture)

namespace {

const KeyRef kKey(0, "key");

}  // namespace

BOOST_AUTO_TEST_CASE(a_range_is_clipped_and_a_splice_pads) {
  StringOperations& strings = evaluation().strings();
  begin();
  strings.splice(kKey, 2, "ab");
  BOOST_TEST(strings.get(kKey).value == std::string_view("\0\0ab", 4));
  BOOST_TEST(strings.range(kKey, 3, 10).value == "b");
  BOOST_TEST((strings.range(kKey, 9, 1).lookup == Lookup::kFound && strings.range(kKey, 9, 1).value.empty()));
}

BOOST_AUTO_TEST_CASE(set_replaces_any_type_and_keeps_the_ttl_on_request) {
  const Element member{"member", {}};
  begin();
  evaluation().collections().put(kKey, ElementKind::kMember, {&member, 1});
  evaluation().keys().set_expiry(kKey, 1000);
  BOOST_TEST((evaluation().strings().get(kKey).lookup == Lookup::kWrongType));
  evaluation().strings().set(kKey, "value", true);
  BOOST_TEST(evaluation().keys().expire_at_ms(kKey) == 1000);
  evaluation().strings().set(kKey, "value");
  BOOST_TEST(evaluation().keys().expire_at_ms(kKey) == kNeverExpires);
}

BOOST_AUTO_TEST_CASE(an_increment_creates_a_counter_or_amends_it) {
  begin();
  evaluation().strings().add(kKey, Number::integer(2), "2");
  BOOST_TEST(record().keys[0].elements[0].additive);
  commit();
  evaluation().strings().add(kKey, Number::integer(3), "5");
  BOOST_TEST(record().keys[0].elements[0].amends());
  commit();
  BOOST_TEST(evaluation().strings().get(kKey).value == "5");
}

BOOST_AUTO_TEST_CASE(a_resolved_value_outlasts_reads_of_other_keys) {
  const KeyRef other(0, "other");
  for (const KeyRef& key : {kKey, other}) {
    apply_concurrent(key, {.value = "loser"}, Hlc{1});
    apply_concurrent(key, {.value = key.name}, Hlc{2});
  }
  begin();
  const StringRead first = evaluation().strings().get(kKey);
  BOOST_TEST(evaluation().strings().get(other).value == "other");
  BOOST_TEST(first.value == "key");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
