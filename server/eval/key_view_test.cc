#include "server/eval/key_view.h"

#include <boost/test/unit_test.hpp>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(key_view_test, EvaluationFixture)

namespace {

const KeyRef kKey(0, "key");

void write_expiring_key(EvaluationFixture& records) {
  records.begin();
  records.evaluation().strings().set(kKey, "value");
  records.evaluation().keys().set_expiry(kKey, 1000);
  records.commit(2000);
  records.evaluation().notifier().set_classes(static_cast<uint32_t>(EventClass::kExpired));
}

}  // namespace

BOOST_AUTO_TEST_CASE(the_uppermost_layer_decides) {
  KeyView& view = evaluation().view();
  const Element member{"member", {}};
  begin();
  evaluation().strings().set(kKey, "applied");
  commit();
  BOOST_TEST((view.load(kKey).kind == ElementKind::kString && view.load(kKey).is_applied()));
  evaluation().collections().assign(kKey, ElementKind::kMember, {&member, 1});
  propose();
  begin();
  BOOST_TEST((view.load(kKey).kind == ElementKind::kMember && !view.load(kKey).is_applied()));
  BOOST_TEST(view.element_count() == 1);
  evaluation().keys().remove(kKey);
  BOOST_TEST(!view.load(kKey).exists);
}

BOOST_AUTO_TEST_CASE(a_strong_read_removes_an_expired_key) {
  write_expiring_key(*this);
  BOOST_TEST(!evaluation().view().load(kKey).exists);
  BOOST_TEST((record().keys.size() == 1 && record().keys[0].remove));
  BOOST_TEST(events() == "expired key");
}

BOOST_AUTO_TEST_CASE(a_weak_read_or_a_paused_shard_only_hides_an_expired_key) {
  for (const LogId log : {LogId{7}, kRaftLog}) {
    EvaluationFixture records(log);
    write_expiring_key(records);
    records.evaluation().view().keep_expired(log.agreed());
    const LoadedKey& loaded = records.evaluation().view().load(kKey);
    BOOST_TEST((!loaded.exists && loaded.hidden && !records.record().has_effect()));
  }
}

BOOST_AUTO_TEST_CASE(consecutive_loads_of_a_key_count_as_one_lookup) {
  begin();
  evaluation().strings().set(kKey, "value");
  commit();
  for (const KeyRef& key : {kKey, kKey, KeyRef(1, kKey.name)}) evaluation().view().load(key);
  const LookupCounts counts = evaluation().lookups().take();
  BOOST_TEST((counts.hits == 1 && counts.misses == 1));
  BOOST_TEST(evaluation().lookups().take().hits == 0);
}

BOOST_AUTO_TEST_CASE(the_guard_is_also_asked_about_the_loaded_key) {
  struct Refusing final : KeyGuard {
    void check(const KeyRef&) override { throw KeyBusy(); }
  } guard;
  begin();
  evaluation().view().load(kKey);
  evaluation().view().set_guard(&guard);
  BOOST_CHECK_THROW(evaluation().view().load(kKey), KeyBusy);
}

BOOST_AUTO_TEST_CASE(versions_include_siblings_and_hidden_types) {
  apply_concurrent(kKey, {.kind = ElementKind::kMember, .id = "m"}, Hlc{1});
  apply_concurrent(kKey, {.value = "a"});
  apply_concurrent(kKey, {.value = "b"});
  begin();
  BOOST_TEST(evaluation().view().versions(kKey, ElementKind::kString, {}).size() == 2);
  BOOST_TEST(evaluation().view().versions(kKey, ElementKind::kMember, "m").size() == 1);
  BOOST_TEST(!evaluation().conflicts().has_outcome());
  evaluation().view().load_resolved(kKey);
  BOOST_TEST(evaluation().conflicts().has_outcome(), "the hidden type is to be removed");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
