#include "server/eval/changed_keys.h"

#include <boost/test/unit_test.hpp>
#include <deque>
#include <string>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(changed_keys_test, EvaluationFixture)

BOOST_AUTO_TEST_CASE(a_joined_key_follows_further_changes) {
  const KeyRef key(0, "key");
  EvaluationState state(keyspace());
  state.writes.effects.record().dot = {kRaftLog, 1};
  const auto join = [&] { return &state.changes.join(key, *state.writes.effects.find(0, "key"), nullptr, nullptr); };
  state.changes.add(key, {.kind = ElementKind::kMember, .id = "a"});
  const ChangedCollection* const set = join()->collection.get();
  state.changes.add(key, {.kind = ElementKind::kMember, .id = "b"});
  BOOST_TEST(set->form().count == 2);

  state.changes.remove(key);
  state.changes.add(key, {.value = "text"});
  BOOST_TEST(!join()->collection);
  BOOST_TEST(join()->state.find(ElementKind::kString)->versions[0].value == "text");
}

BOOST_AUTO_TEST_CASE(the_history_has_each_change_since_it_was_first_read) {
  using Names = std::deque<std::string>;
  EvaluationState state(keyspace());
  state.changes.remove(KeyRef(0, "a"));
  state.changes.remove(KeyRef(0, "a"));
  BOOST_TEST((state.changes.history(0).names == Names{"a"}));
  state.changes.add(KeyRef(0, "a"), {.value = "text"});
  state.writes.effects.remove(1, "b");
  BOOST_TEST((state.changes.history(0).names == Names{"a", "a"} && state.changes.history(1).names == Names{"b"}));
  state.changes.reset();
  BOOST_TEST((state.changes.history(0).names == Names{"a"} && state.changes.history(1).names == Names{"b"}));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
