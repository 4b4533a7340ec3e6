#include "lmdb-store/keyspace/row_cache.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(row_cache_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_complete_cache_answers_a_miss_without_a_read, Fixture) {
  const uint64_t reads = store.reads();
  BOOST_TEST((find("missing").presence == Presence::kAbsent));
  BOOST_TEST((store.reads() == reads && keyspace->rows().size() == 0));
}

BOOST_FIXTURE_TEST_CASE(a_large_store_is_read_only_on_request_and_absences_are_cached, Fixture) {
  set("key", "value");
  reopen_as_large_store();
  RowCache& rows = keyspace->rows();
  BOOST_TEST(rows.needs_fetch(0, "key", hash64("key")));
  BOOST_TEST((find("key").presence == Presence::kUnknown));
  std::vector<WantedRow> wanted{{false, 0, "key"}, {false, 0, "missing"}};
  rows.read_now(wanted);
  BOOST_TEST((wanted.empty() && find("key").presence == Presence::kPresent));
  BOOST_TEST((find("missing").presence == Presence::kAbsent));
}

BOOST_FIXTURE_TEST_CASE(a_write_leaves_the_row_of_a_running_flush_unchanged, Fixture) {
  set("key", "one");
  const TableRow* const first = find("key").row;
  set("key", "two");
  BOOST_TEST(find("key").row == first);
  begin_flush();
  set("key", "six");
  BOOST_TEST((find("key").row != first && first->payload().ends_with("two")));
  finish();
  BOOST_TEST(keyspace->rows().row_bytes() == find("key").row->allocated_bytes());
}

BOOST_FIXTURE_TEST_CASE(a_clear_hides_the_store_even_after_its_flush_has_failed, Fixture) {
  set("key", "value");
  reopen_as_large_store();
  effects.clear(0);
  commit();
  begin_flush();
  BOOST_TEST((find("key").presence == Presence::kAbsent));
  job->cancel();
  finish();
  BOOST_TEST((keyspace->rows().cleared(0) && find("key").presence == Presence::kAbsent));
  flush();
  BOOST_TEST((!keyspace->rows().ignores_store(0) && !text(0, "key")));
}

BOOST_FIXTURE_TEST_CASE(the_idle_time_counts_from_the_last_use, Fixture) {
  set("key", "value");
  RowCache& rows = keyspace->rows();
  TableRow& row = *find("key").row;
  rows.set_clock(30);
  BOOST_TEST(rows.idle_s(row) == 30u);
  rows.use(row);
  rows.set_clock(35);
  BOOST_TEST(rows.idle_s(row) == 5u);
  constexpr uint32_t kYearS = 365 * 86'400;
  rows.set_idle_s(row, kYearS);
  BOOST_TEST((rows.idle_s(row) == kYearS && row.has(TableRow::kDirty) && !row.has(TableRow::kReplaced)));
}

BOOST_FIXTURE_TEST_CASE(keys_and_values_may_outgrow_the_sizes_in_the_header, Fixture) {
  for (const size_t key_bytes : {0, 126, 127, 128}) {
    const std::string key(key_bytes, 'k');
    for (size_t step = 0; step < 80; ++step) {
      const std::string value(step < 40 ? 480 + step : 560 - step, 'v');
      set(key, value);
      BOOST_REQUIRE((find(key).row->key() == key && text(0, key) == value));
    }
  }
}

BOOST_FIXTURE_TEST_CASE(a_row_is_replaced_at_any_position_of_a_large_bucket, Fixture) {
  constexpr size_t kKeys = UINT16_MAX + 10;
  RowCache& rows = keyspace->rows();
  const auto write = [&](size_t number, size_t payload_bytes) {
    const std::string key = "{tag}" + std::to_string(number);
    KeyTarget target = rows.target(0, key);
    rows.write_key(target, target.sort(), payload_bytes);
    return target.row;
  };
  for (size_t i = 0; i < kKeys; ++i) write(i, 0);
  for (const size_t position : {size_t{0}, size_t{UINT16_MAX}, kKeys - 1}) {
    const TableRow* const row = write(position, 100);
    BOOST_TEST(rows.dirty().key_rows(DirtySet::bucket_of(*row))[position] == row);
  }
}

BOOST_FIXTURE_TEST_CASE(a_small_key_takes_few_bytes_beside_its_name_and_payload, Fixture) {
  constexpr size_t kKeys = 50'000;
  constexpr size_t kHeaderBytes = 16;
  constexpr size_t kMaxIndexBytes = 12;
  RowCache& rows = keyspace->rows();
  for (size_t i = 0; i < kKeys; ++i) {
    const std::string key = std::to_string(i);
    KeyTarget target = rows.target(0, key);
    rows.write_key(target, target.sort(), 32 - key.size());
  }
  BOOST_TEST(rows.row_bytes() == kKeys * (kHeaderBytes + 32));
  BOOST_TEST(rows.key_rows().index_bytes() < kKeys * kMaxIndexBytes);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
