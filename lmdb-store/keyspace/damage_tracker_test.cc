#include "lmdb-store/keyspace/damage_tracker.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(damage_tracker_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_copy_is_restored_only_by_its_own_digest, Fixture) {
  set("key", "value");
  DamageTracker& damage = keyspace->damage();
  const SortKeyRange range = SortKeyRange::of_key(0, "key");
  const MerkleBucket bucket = sort_key_bucket(range.first);
  damage.distrust(range);
  const uint64_t digest = damage.range_digest(range);
  damage.set_lost_digest(bucket, digest + 1);
  BOOST_TEST((damage.unverified_keys(0) == 1 && keyspace->lost().digest(bucket) == digest + 1));
  BOOST_CHECK_THROW(find("key"), DamagedData);
  damage.set_lost_digest(bucket, digest);
  BOOST_TEST((!damage.damaged() && *text(0, "key") == "value"));
}

BOOST_FIXTURE_TEST_CASE(trusting_the_copies_leaves_erased_keys_lost, Fixture) {
  for (const char* key : {"copy", "erased"}) set(key, "value");
  DamageTracker& damage = keyspace->damage();
  for (const char* key : {"copy", "erased"}) damage.mark_lost(0, key);
  BOOST_TEST(damage.unverified_keys(0) == 2u);
  damage.install_lost(SortKeyRange::of_key(0, "erased"));
  BOOST_TEST(damage.unverified_keys(0) == 1u);
  damage.trust_copies();
  BOOST_TEST((*text(0, "copy") == "value" && keyspace->lost().contains_key(0, "erased")));
}

BOOST_FIXTURE_TEST_CASE(the_slices_of_a_stored_bucket_add_up_to_its_recorded_digest, Fixture) {
  for (int i = 0; i < 5; ++i) set("{tag}" + std::to_string(i), "value");
  flush();
  const SortKeyRange bucket = SortKeyRange::of_bucket(merkle_bucket(0, slot_of("tag")));
  const StoredSum first = keyspace->damage().sum_stored(bucket.first, 3);
  const StoredSum rest = keyspace->damage().sum_stored(first.next, 3);
  BOOST_TEST((first.next <= bucket.last && rest.next > bucket.last));
  BOOST_TEST((first.rows != first.recorded && first.rows + rest.rows == first.recorded));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
