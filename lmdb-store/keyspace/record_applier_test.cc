#include "lmdb-store/keyspace/record_applier.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(record_applier_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(only_a_replacement_of_all_versions_restores_a_lost_key, Fixture) {
  set("key", "one");
  keyspace->damage().mark_lost(0, "key");
  expire(0, "key", 5000);
  commit();
  BOOST_TEST(keyspace->lost().contains_key(0, "key"));
  set("key", "two");
  BOOST_TEST(keyspace->lost().empty());
  check();
}

BOOST_FIXTURE_TEST_CASE(records_skip_the_stale_part_of_a_bucket, Fixture) {
  keyspace->rebuilder().begin({}, true);
  RecordApplier& applier = keyspace->applier();
  applier.set_stale(merkle_bucket(0, slot_of("key")), true);
  set("key", "skipped");
  set("other", "applied");
  BOOST_TEST((!text(0, "key") && text(0, "other") && keyspace->meta().applied() == state.applied()));
  applier.set_stale_from(SortKeyRange::of_key(0, "key").first + 1);
  set("key", "applied");
  BOOST_TEST(*text(0, "key") == "applied");
}

BOOST_FIXTURE_TEST_CASE(the_digest_history_can_undo_records_but_not_a_clear, Fixture) {
  set("key", "one");
  const Clock cut = state.applied();
  const uint64_t digest = keyspace->reader().key_digest(0, "key");
  DigestHistory history;
  keyspace->applier().record_digests(&history);
  set("key", "two");
  std::vector<MerkleLeaf> leaves = keyspace->slots().merkle_leaves();
  history.rewind(cut, {}, leaves);
  BOOST_TEST((leaves.size() == 2 && leaves[0].digest + leaves[1].digest == digest));
  effects.clear(0);
  commit();
  BOOST_TEST((!history.valid() && keyspace->applier().clears() == 1));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
