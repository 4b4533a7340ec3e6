#include "server/eval/changed_keys.h"

#include <boost/test/unit_test.hpp>
#include <string_view>
#include <vector>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(changed_keys_test, EvaluationFixture)

BOOST_AUTO_TEST_CASE(a_joined_key_follows_further_changes) {
  const KeyRef key(0, "key");
  EvaluationState state(keyspace());
  state.writes.effects.record().dot = {kRaftLog, 1};
  const auto join = [&] { return state.changes.join(key, *state.writes.effects.find(0, "key"), nullptr, nullptr); };
  state.changes.add(key, {.kind = ElementKind::kMember, .id = "a"});
  const ChangedCollection* const set = join()->collection.get();
  state.changes.add(key, {.kind = ElementKind::kMember, .id = "b"});
  BOOST_TEST(set->form().count == 2);

  state.changes.remove(key);
  state.changes.add(key, {.value = "text"});
  BOOST_TEST(!join()->collection);
  BOOST_TEST(join()->state.find(ElementKind::kString)->versions[0].value == "text");
}

BOOST_AUTO_TEST_CASE(a_watch_reports_each_change_of_its_database_once) {
  using Names = std::vector<std::string_view>;
  EvaluationState state(keyspace());
  state.changes.remove(KeyRef(0, "before"));
  state.changes.watch(0);
  state.changes.remove(KeyRef(1, "elsewhere"));
  state.changes.add(KeyRef(0, "after"), {.value = "text"});
  BOOST_TEST((state.changes.take_changed_names() == Names{"before", "after"}));
  state.changes.reset();
  state.changes.remove(KeyRef(0, "unwatched"));
  BOOST_TEST(state.changes.take_changed_names().empty());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
