#include "server/eval/key_operations.h"

#include <boost/test/unit_test.hpp>
#include <string>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(key_operations_test, EvaluationFixture)

namespace {

const KeyRef kKey(0, "key");

}  // namespace

BOOST_AUTO_TEST_CASE(a_missing_key_has_neutral_answers) {
  KeyOperations& keys = evaluation().keys();
  begin();
  BOOST_TEST((!keys.exists(kKey) && !keys.kind(kKey) && keys.digest(kKey) == 0));
  BOOST_TEST(keys.expire_at_ms(kKey) == kNeverExpires);
  BOOST_TEST((!keys.remove(kKey) && !record().has_effect()));
}

BOOST_AUTO_TEST_CASE(a_miss_is_reported_only_if_its_class_is_wanted) {
  begin();
  evaluation().keys().notify_if_missing(kKey);
  BOOST_TEST(events() == "");
  evaluation().notifier().set_classes(static_cast<uint32_t>(EventClass::kKeyMiss));
  evaluation().keys().notify_if_missing(KeyRef(kUserDatabases, "reserved"));
  evaluation().keys().notify_if_missing(kKey);
  BOOST_TEST(events() == "keymiss key");
}

BOOST_AUTO_TEST_CASE(a_copy_replaces_the_destination_and_has_the_ttl) {
  const KeyRef copy(1, "copy");
  const Element field{"field", "value"};
  begin();
  evaluation().collections().put(kKey, ElementKind::kField, {&field, 1});
  evaluation().keys().set_expiry(kKey, 1000);
  evaluation().strings().set(copy, "old");
  commit();
  evaluation().keys().copy(kKey, copy);
  evaluation().keys().remove(kKey);
  commit();
  BOOST_TEST(evaluation().collections().find(copy, ElementKind::kField).size == 1);
  BOOST_TEST((evaluation().collections().element(copy, "field") == "value"));
  BOOST_TEST(evaluation().keys().expire_at_ms(copy) == 1000);
}

BOOST_AUTO_TEST_CASE(a_damaged_key_can_be_removed) {
  keyspace().damage().mark_lost(0, "key");
  begin();
  BOOST_CHECK_THROW(evaluation().keys().exists(kKey), lmdb_store::DamagedData);
  BOOST_TEST(evaluation().keys().remove(kKey));
  BOOST_TEST(!evaluation().keys().exists(kKey));
}

// A key with a timestamp far ahead is written again, without events, before it gets a TTL.
BOOST_AUTO_TEST_CASE(notifications_stay_on_when_a_rewrite_meets_damage) {
  const std::string value(2 * lmdb_store::kChunkBytes, 'x');
  begin(0, Hlc::at_ms(1'000'000));
  evaluation().strings().set(kKey, value);
  commit();
  move_rows_to_disk();
  const auto batch = std::move(store().write().value());
  const std::string chunk = [&] {
    const auto cursor = batch->cursor(lmdb_store::Table::kElements);
    return cursor->last() ? std::string(cursor->key()) : "";
  }();
  BOOST_REQUIRE(batch->erase(lmdb_store::Table::kElements, chunk).ok() && batch->commit().ok());
  keyspace().rows().find(0, kKey.name, kKey.hash, true);

  begin();
  evaluation().notifier().set_classes(1);
  BOOST_CHECK_THROW(evaluation().keys().set_expiry(kKey, 1000), lmdb_store::DamagedData);
  BOOST_TEST(evaluation().notifier().classes() == 1);
  BOOST_TEST(!evaluation().rows().reads_at_once());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
