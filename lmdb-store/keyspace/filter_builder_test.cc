#include "lmdb-store/keyspace/filter_builder.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(filter_builder_test)

namespace {

// The walk's steps, their completions and the phases of flushes happen in any order.
struct FilteredWorld : keyspace_testing::Fixture {
  explicit FilteredWorld(uint64_t seed) {
    random = Random(seed);
    for (int i = 0; i < 30; ++i) set(any_key(), "v");
    options.verifies_filter = true;
    reopen_as_large_store();
    keyspace->fetcher().attach(pool, completions);
  }
  ~FilteredWorld() {
    while (pool.run_next()) {
    }
    completions.discard();
  }

  std::string any_key() { return std::to_string(random.below(400)); }

  // A state transfer installs keys without a record.
  void transfer(bool keeps_keys) {
    keyspace->rebuilder().begin(state.applied(), keeps_keys);
    for (const auto& [name, key] : state.keys()) keyspace->rebuilder().install(name.first, name.second, key);
    keyspace->rebuilder().end({});
  }

  // The source of a split erases a range of slots.
  void erase_slots() {
    const uint64_t first = random.below(kSlots);
    for (const std::string& key : scan_all(0, 100)) {
      if (slot_of(key) >= first) effects.remove(0, effects.keep(key));
    }
    commit();
  }

  // A salvage may bring back a row that was deleted.
  void salvage() {
    finish();
    const std::string key = "deleted " + any_key();
    const RowKey row_key = keyspace->rows().row_keys().row_key(SortKeyRange::of_key(3, key).first, key);
    const auto batch = batch_of(store);
    BOOST_REQUIRE(put_row(*batch, Table::kKeys, row_key, key, "v").ok());
    if (batch->commit()) keyspace->flusher().note_store_replaced();
    has_foreign_rows = true;
  }

  void step() {
    put(static_cast<Database>(random.below(2)), any_key(), "v");
    commit();
    if (random.chance(0.5)) keyspace->filter_builder().turn();
    if (random.chance(0.5)) pool.run_next();
    if (random.chance(0.5)) completions.drain();
    if (random.chance(0.3)) begin_flush(random.chance(0.5) ? Flusher::kWhole : 200);
    if (random.chance(0.02)) store.fail_commits(random.below(3), ErrorCode::kFull);
    if (random.chance(0.3)) write_flush();
    if (random.chance(0.2)) finish();
    if (random.chance(0.3) && keyspace->rows().can_evict()) keyspace->rows().evict(1000, 0);
    if (random.chance(0.005)) transfer(has_foreign_rows || random.chance(0.5));
    if (random.chance(0.005)) erase_slots();
    if (random.chance(0.003)) salvage();
  }

  // Of the stored keys that are not in memory, how many the filter calls absent.
  size_t hidden_keys() {
    RowCache& rows = keyspace->rows();
    return static_cast<size_t>(std::ranges::count_if(rows_of(store, Table::kKeys), [&](const auto& entry) {
      const StoredRow row = *decode_row(entry.first, entry.second);
      const Database database = sort_key_database(row.word);
      return rows.filter().excludes(row.word) && !rows.ignores_store(database) &&
             rows.key_rows().find(database, row.id, hash64(row.id)) == nullptr;
    }));
  }

  Completions completions{[] {}};
  ReadPool pool{WithoutThreads{}};
  bool has_foreign_rows = false;  // which no flush could erase
};

}  // namespace

BOOST_AUTO_TEST_CASE(no_stored_key_is_ever_called_absent) {
  unsigned complete = 0;
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    FilteredWorld world(seed);
    for (int step = 0; step < 400; ++step) {
      world.step();
      BOOST_REQUIRE_MESSAGE(world.hidden_keys() == 0, "seed " << seed << ", step " << step);
      complete += world.keyspace->rows().filter().is_complete() ? 1 : 0;
    }
  }
  BOOST_TEST(complete > 2000U);
}

BOOST_AUTO_TEST_CASE(a_damaged_file_is_read_in_spite_of_the_filter) {
  FilteredWorld world(1);
  while (!world.keyspace->rows().filter().is_complete()) world.step();
  world.store.report_damage();
  const uint64_t reads = world.keyspace->rows().store_reads();
  for (int i = 0; i < 20; ++i) world.find("absent " + std::to_string(i));
  BOOST_TEST(world.keyspace->rows().store_reads() == reads + 20);
}

BOOST_AUTO_TEST_CASE(a_full_filter_errs_for_one_key_in_twenty_at_most) {
  StoredKeyFilter filter;
  BOOST_REQUIRE(filter.plan_walk(10'000, 1 << 20));
  filter.add_walked({}, StoredKeyFilter::kEnd);
  uint64_t keys = 0;
  while (!filter.plan_walk(keys, 1 << 20)) filter.add(keys++);
  unsigned excluded = 0;
  for (uint64_t absent = keys; absent < keys + 10'000; ++absent) excluded += filter.excludes(absent) ? 1 : 0;
  BOOST_TEST((keys >= 20'000 && excluded > 9500));
  BOOST_TEST((!filter.plan_walk(keys, 1000) && filter.memory_bytes() == 0));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
