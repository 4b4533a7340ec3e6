#include "lmdb-store/keyspace/expiry_index.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(expiry_index_test)

using keyspace_testing::Fixture;

namespace {

constexpr int64_t kHourMs = 3'600'000;

void set_expiring(Fixture& fixture, const std::string& key, int64_t at_ms) {
  fixture.put(0, key, "value");
  fixture.expire(0, key, at_ms);
  fixture.commit();
}

std::set<std::string> all_expired(ExpiryIndex& expiry, int64_t now_ms) {
  std::vector<std::pair<Database, std::string>> due;
  expiry.rewind();
  while (expiry.expired_keys(now_ms, 1'000'000, due)) {
  }
  std::set<std::string> names;
  for (const auto& key : due) names.insert(key.second);
  return names;
}

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_ttl_takes_no_entry_until_it_is_near_and_then_gets_one_in_slices, Fixture) {
  constexpr size_t kKeys = 5000;
  ExpiryIndex& expiry = keyspace->expiry();
  for (size_t i = 0; i < kKeys; ++i) set_expiring(*this, std::to_string(i), kHourMs);
  BOOST_TEST((expiry.next_expiry_ms(kHourMs / 2) == kHourMs && expiry.size() == 0));
  BOOST_TEST(expiry.prepare(kHourMs - 1000));
  BOOST_TEST((expiry.size() > 0 && expiry.size() < kKeys));
  BOOST_TEST(all_expired(expiry, kHourMs + 1).size() == kKeys);
}

BOOST_FIXTURE_TEST_CASE(a_large_bucket_defers_no_entry, Fixture) {
  constexpr size_t kKeys = 5000;
  for (size_t i = 0; i < kKeys; ++i) set_expiring(*this, "{tag}" + std::to_string(i), kHourMs);
  BOOST_TEST(keyspace->expiry().size() == kKeys);
}

BOOST_FIXTURE_TEST_CASE(deferred_ttls_are_found_while_a_flush_is_finished_in_slices, Fixture) {
  constexpr size_t kKeys = 21'000;
  options.batch_pages = kKeys;  // each transaction copies the whole store
  crash();
  for (size_t i = 0; i < kKeys; ++i) set_expiring(*this, std::to_string(i), kHourMs);
  begin_flush();
  for (size_t i = 0; i < 100; ++i) set_expiring(*this, std::to_string(i), 2 * kHourMs);
  write_flush();
  BOOST_REQUIRE(keyspace->flusher().finish());
  BOOST_TEST(all_expired(keyspace->expiry(), kHourMs + 1).size() == kKeys - 100);
}

BOOST_AUTO_TEST_CASE(exactly_the_expired_keys_are_found_whatever_flushes_and_the_clock_do) {
  for (uint64_t seed = 0; seed < 20; ++seed) {
    Fixture world;
    Random random(seed);
    std::map<std::string, int64_t> ttls;
    int64_t now_ms = 100'000;
    for (int step = 0; step < 600; ++step) {
      // With a tag, so that buckets have several keys.
      const std::string key = "{" + std::to_string(random.below(4)) + "}" + std::to_string(random.below(10));
      const uint64_t action = random.below(100);
      if (action < 50) {
        set_expiring(world, key, ttls[key] = now_ms + random.between(-1000, 60'000));
      } else if (action < 55) {
        world.set(key, "lasting");
        ttls.erase(key);
      } else if (action < 60) {
        world.begin_flush(random.chance(0.5) ? 1 : Flusher::kWhole);
      } else if (action < 65) {
        if (world.job && !world.job->done() && random.chance(0.5)) world.job->cancel();
        world.finish();
      } else if (action < 67) {
        world.write_flush();
      } else if (action < 68) {
        world.effects.clear(0);
        world.commit();
        ttls.clear();
      } else {
        now_ms = std::max<int64_t>(now_ms + random.between(-2000, 8000), 100'000);
        std::set<std::string> expected;
        int64_t first_ms = INT64_MAX;
        for (const auto& [name, at_ms] : ttls) {
          if (at_ms < now_ms) expected.insert(name);
          first_ms = std::min(first_ms, at_ms);
        }
        world.keyspace->expiry().rewind();
        BOOST_REQUIRE(world.keyspace->expiry().next_expiry_ms(now_ms) <= first_ms);
        BOOST_REQUIRE_MESSAGE(all_expired(world.keyspace->expiry(), now_ms) == expected, "seed " << seed);
      }
    }
  }
}

BOOST_FIXTURE_TEST_CASE(a_flushed_key_is_offered_once_until_a_rewind, Fixture) {
  set("key", "value");
  expire(0, "key", 5000);
  commit();
  flush();
  ExpiryIndex& expiry = keyspace->expiry();
  std::vector<std::pair<Database, std::string>> due;
  expiry.expired_keys(6000, 10, due, [](Database, std::string_view) { return true; });
  expiry.expired_keys(6000, 10, due);
  BOOST_TEST(due.empty());
  expiry.rewind();
  expiry.expired_keys(6000, 10, due);
  BOOST_TEST(due.size() == 1u);
}

BOOST_FIXTURE_TEST_CASE(the_next_expiry_follows_the_ttl_and_only_changes_count_as_writes, Fixture) {
  ExpiryIndex& expiry = keyspace->expiry();
  BOOST_TEST(expiry.next_expiry_ms(2000) == INT64_MAX);
  set("key", "value");
  for (const int64_t at_ms : {5000, 7000, 7000}) {
    expire(0, "key", at_ms);
    commit();
    BOOST_TEST(expiry.next_expiry_ms(2000) == at_ms);
  }
  BOOST_TEST(expiry.ttl_writes() == 2u);
  flush();
  BOOST_TEST(expiry.next_expiry_ms(2000) == 7000);
}

BOOST_FIXTURE_TEST_CASE(a_search_by_time_finds_only_current_ttls, Fixture) {
  ExpiryIndex& expiry = keyspace->expiry();
  set("key", "value");
  for (const int64_t at_ms : {5000, 7000}) {
    expire(0, "key", at_ms);
    commit();
    for (const bool flushed : {false, true}) {
      if (flushed) flush();
      BOOST_TEST(expiry.any_between(at_ms, at_ms + 1));
      BOOST_TEST(!expiry.any_between(1, at_ms));
      BOOST_TEST(!expiry.any_between(at_ms + 1, 9000));
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
