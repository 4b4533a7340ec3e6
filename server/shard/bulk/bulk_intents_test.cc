#include "server/shard/bulk/bulk_intents.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/backend/memory_store.h"
#include "server/eval/bulk_format.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(bulk_intents_test)

BOOST_AUTO_TEST_CASE(an_intent_is_an_exclusive_lock_on_its_target) {
  ShardState shard;
  shard.store = std::make_unique<lmdb_store::MemoryStore>();
  shard.keyspace = std::move(lmdb_store::Keyspace::open(*shard.store, {}).value());
  BulkIntents intents(shard);
  LockTable table;
  table.set_stored_locks(intents);
  BOOST_TEST(!intents.may_exist());

  const std::string intent = BulkIntent{.database = 1, .chunks = 1}.encode();
  Effects effects;
  effects.record().dot = {LogId{LogId::kAgreedBit | 1}, 1};
  effects.element(kBulkDatabase, "committed", {.kind = ElementKind::kField, .id = kBulkIntentField, .value = intent});
  effects.element(kBulkDatabase, "staged", {.kind = ElementKind::kField, .id = kBulkOwnerField, .value = "owner"});
  shard.keyspace->applier().apply(effects.record(), Replay::kNo);

  BOOST_TEST(intents.staging_keys().size() == 2);
  BOOST_TEST((intents.targets(1, true) == std::vector<std::string>{"committed"}));
  const LockTarget locked[] = {KeyRef(1, "committed"), LockTarget::whole_database(1), LockTarget::everything()};
  const LockTarget unlocked[] = {KeyRef(0, "committed"), KeyRef(1, "staged"), KeyRef(kBulkDatabase, "committed"),
                                 LockTarget::whole_database(0)};
  for (const bool strong : {false, true}) {
    for (const LockTarget& target : locked)
      BOOST_TEST((table.excludes(target, strong) && !table.try_lock(target, LockMode::kShared, strong)));
    for (const LockTarget& target : unlocked)
      BOOST_TEST((!table.excludes(target, strong) && table.try_lock(target, LockMode::kExclusive, strong)));
  }

  shard.keyspace->damage().mark_lost(kBulkDatabase, "lost");
  BOOST_CHECK_THROW(table.excludes(KeyRef(0, "lost"), true), lmdb_store::DamagedData);
  BOOST_TEST(intents.may_lock(KeyRef(0, "lost"), true));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
