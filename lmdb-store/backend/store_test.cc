// What store.h promises, of both implementations.
#include "lmdb-store/backend/store.h"

#include <atomic>
#include <boost/mpl/list.hpp>
#include <boost/test/unit_test.hpp>
#include <thread>
#include <vector>

#include "base/random.h"
#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::lmdb_store {

namespace {

struct OnDisk {
  TemporaryDirectory directory;
  std::unique_ptr<Store> store = open_environment(directory.path);
};
struct InMemory {
  std::unique_ptr<Store> store = std::make_unique<MemoryStore>();
};
using Stores = boost::mpl::list<OnDisk, InMemory>;

}  // namespace

BOOST_AUTO_TEST_SUITE(store_test)

BOOST_AUTO_TEST_CASE_TEMPLATE(what_was_committed_is_there, Kind, Stores) {
  Kind kind;
  put_all(*kind.store, Table::kKeys, {{"a", "1"}, {"b", ""}, {"c", std::string(100'000, 'x')}});
  auto view = view_of(*kind.store);
  BOOST_TEST(has(*view, Table::kKeys, "a", "1"));
  BOOST_TEST(has(*view, Table::kKeys, "b", ""));
  BOOST_TEST(has(*view, Table::kKeys, "c", std::string(100'000, 'x')));
  BOOST_TEST(!view->get(Table::kKeys, "d").has_value());
  BOOST_TEST(!view->get(Table::kElements, "a").has_value());
}

BOOST_AUTO_TEST_CASE_TEMPLATE(a_batch_sees_its_own_changes_and_nobody_else_does, Kind, Stores) {
  Kind kind;
  put_all(*kind.store, Table::kKeys, {{"a", "old"}, {"b", "old"}});
  auto batch = batch_of(*kind.store);
  BOOST_REQUIRE(batch->put(Table::kKeys, "a", "new").ok());
  BOOST_REQUIRE(batch->erase(Table::kKeys, "b").ok());
  BOOST_REQUIRE(batch->erase(Table::kKeys, "nothing").ok());
  BOOST_REQUIRE(batch->put(Table::kKeys, "c", "new").ok());
  BOOST_TEST(has(*batch, Table::kKeys, "a", "new"));
  BOOST_TEST(!batch->get(Table::kKeys, "b").has_value());
  BOOST_TEST((all_of(*batch, Table::kKeys) == Entries{{"a", "new"}, {"c", "new"}}));
  BOOST_TEST((rows_of(*kind.store, Table::kKeys) == Entries{{"a", "old"}, {"b", "old"}}));
  BOOST_REQUIRE(batch->commit().ok());
  BOOST_TEST((rows_of(*kind.store, Table::kKeys) == Entries{{"a", "new"}, {"c", "new"}}));
}

BOOST_AUTO_TEST_CASE_TEMPLATE(a_dropped_batch_leaves_nothing, Kind, Stores) {
  Kind kind;
  put_all(*kind.store, Table::kSlots, {{"a", "1"}});
  {
    auto batch = batch_of(*kind.store);
    BOOST_REQUIRE(batch->put(Table::kSlots, "a", "2").ok());
    BOOST_REQUIRE(batch->put(Table::kSlots, "b", "2").ok());
  }
  BOOST_TEST((rows_of(*kind.store, Table::kSlots) == Entries{{"a", "1"}}));
  put_all(*kind.store, Table::kSlots, {{"c", "3"}});
  BOOST_TEST((rows_of(*kind.store, Table::kSlots) == Entries{{"a", "1"}, {"c", "3"}}));
}

BOOST_AUTO_TEST_CASE_TEMPLATE(a_view_keeps_seeing_one_state, Kind, Stores) {
  Kind kind;
  put_all(*kind.store, Table::kKeys, {{"a", "1"}});
  auto before = view_of(*kind.store);
  for (int round = 2; round < 6; ++round) {
    put_all(*kind.store, Table::kKeys, {{"a", std::to_string(round)}, {"b", "1"}});
    BOOST_TEST(has(*before, Table::kKeys, "a", "1"));
    BOOST_TEST(!before->get(Table::kKeys, "b").has_value());
  }
  BOOST_TEST((all_of(*before, Table::kKeys) == Entries{{"a", "1"}}));
  BOOST_TEST((rows_of(*kind.store, Table::kKeys) == Entries{{"a", "5"}, {"b", "1"}}));
}

BOOST_AUTO_TEST_CASE_TEMPLATE(cursors_go_both_ways_in_byte_order, Kind, Stores) {
  Kind kind;
  const std::string high = "\xff", zero("a\0", 2);
  put_all(*kind.store, Table::kExpiry, {{"a", "1"}, {zero, "2"}, {"ab", "3"}, {"b", "4"}, {high, "5"}});
  auto view = view_of(*kind.store);
  auto cursor = view->cursor(Table::kExpiry);
  std::vector<std::string> keys;
  for (bool more = cursor->seek(""); more; more = cursor->next()) keys.emplace_back(cursor->key());
  BOOST_TEST((keys == std::vector<std::string>{"a", zero, "ab", "b", high}));
  keys.clear();
  for (bool more = cursor->last(); more; more = cursor->previous()) keys.emplace_back(cursor->key());
  BOOST_TEST((keys == std::vector<std::string>{high, "b", "ab", zero, "a"}));

  BOOST_REQUIRE(cursor->seek("aa"));
  BOOST_TEST((cursor->key() == "ab"));
  BOOST_TEST((cursor->value() == "3"));
  BOOST_REQUIRE(cursor->previous());
  BOOST_TEST((cursor->key() == zero));
  BOOST_REQUIRE(cursor->next());
  BOOST_TEST((cursor->key() == "ab"));
  BOOST_TEST(!cursor->seek("\xff\x01"));
  BOOST_TEST(!view->cursor(Table::kKeys)->seek(""));
  BOOST_TEST(!view->cursor(Table::kKeys)->last());
}

BOOST_AUTO_TEST_CASE_TEMPLATE(reserved_room_is_the_value, Kind, Stores) {
  constexpr size_t kLargest = size_t{64} << 20;
  Kind kind;
  auto batch = batch_of(*kind.store, 2 * kLargest);
  for (const size_t size : {size_t{0}, size_t{1}, size_t{100}, size_t{2000}, size_t{70'000}}) {
    // Also over what was there, larger and smaller.
    for (const size_t previous : {size / 2, size * 2, size}) {
      BOOST_REQUIRE(batch->put(Table::kKeys, numbered(size), std::string(previous, 'p')).ok());
      Result<char*> room = batch->reserve(Table::kKeys, numbered(size), size);
      BOOST_REQUIRE(room.ok());
      std::fill_n(*room, size, 'r');
      BOOST_TEST(has(*batch, Table::kKeys, numbered(size), std::string(size, 'r')));
    }
  }
  BOOST_REQUIRE(batch->put(Table::kKeys, numbered(kLargest), std::string(kLargest, 'r')).ok());
  BOOST_REQUIRE(batch->commit().ok());
  auto view = view_of(*kind.store);
  for (const size_t size : {size_t{0}, size_t{1}, size_t{100}, size_t{2000}, size_t{70'000}, kLargest}) {
    BOOST_TEST(has(*view, Table::kKeys, numbered(size), std::string(size, 'r')));
  }
}

BOOST_AUTO_TEST_CASE_TEMPLATE(keys_have_up_to_511_bytes, Kind, Stores) {
  Kind kind;
  put_all(*kind.store, Table::kKeys, {{std::string(1, '\0'), "1"}, {std::string(kMaxKeyBytes, 'k'), "2"}});
  BOOST_TEST(has(*view_of(*kind.store), Table::kKeys, std::string(kMaxKeyBytes, 'k'), "2"));
  BOOST_TEST(!view_of(*kind.store)->get(Table::kKeys, std::string(kMaxKeyBytes + 1, 'k')).has_value());
}

// Random changes in sorted and unsorted order, against a std::map.
BOOST_AUTO_TEST_CASE_TEMPLATE(random_batches_agree_with_a_map, Kind, Stores) {
  constexpr uint64_t kSeed = 20'250'101;
  BOOST_TEST_CONTEXT("seed " << kSeed) {
    Kind kind;
    Random random(kSeed);
    Entries expected;
    for (int round = 0; round < 60; ++round) {
      Entries changed = expected;
      auto batch = batch_of(*kind.store);
      const bool sorted = random.chance(0.5);
      uint64_t number = random.below(1000);
      for (uint64_t left = random.below(400); left > 0; --left) {
        number = sorted ? number + random.below(20) : random.below(4000);
        const std::string key = numbered(number);
        if (random.chance(0.3)) {
          BOOST_REQUIRE(batch->erase(Table::kKeys, key).ok());
          changed.erase(key);
        } else {
          if (random.chance(0.5)) {
            const auto old = changed.find(key);
            BOOST_REQUIRE((batch->get(Table::kKeys, key).has_value() == (old != changed.end())));
          }
          const std::string value(random.chance(0.05) ? random.below(10'000) : random.below(200), 'v');
          BOOST_REQUIRE(batch->put(Table::kKeys, key, value).ok());
          changed[key] = value;
        }
      }
      BOOST_REQUIRE((all_of(*batch, Table::kKeys) == changed));
      if (random.chance(0.8)) {
        BOOST_REQUIRE(batch->commit().ok());
        expected = std::move(changed);
      }
      batch.reset();
      BOOST_REQUIRE((rows_of(*kind.store, Table::kKeys) == expected));
    }
  }
}

BOOST_AUTO_TEST_CASE_TEMPLATE(size_and_touched_pages_follow_what_is_written, Kind, Stores) {
  Kind kind;
  const uint64_t empty = kind.store->size_bytes();
  auto batch = batch_of(*kind.store);
  BOOST_TEST(batch->touched_pages() == 0u);
  for (uint64_t i = 0; i < 10'000; ++i) {
    BOOST_REQUIRE(batch->put(Table::kKeys, numbered(i), std::string(100, 'v')).ok());
  }
  const uint64_t pages = batch->touched_pages();
  // 1.2 to 1.3 MB in full leaves.
  BOOST_TEST(pages > 250u);
  BOOST_TEST(pages < 450u);
  BOOST_REQUIRE(batch->put(Table::kKeys, "large", incompressible(1 << 20)).ok());
  BOOST_TEST(batch->touched_pages() >= pages + 256);
  BOOST_TEST(batch->touched_pages() <= pages + 260);
  BOOST_REQUIRE(batch->commit().ok());
  batch.reset();
  BOOST_TEST(kind.store->size_bytes() > empty + (2u << 20));
}

BOOST_AUTO_TEST_CASE_TEMPLATE(readers_on_other_threads_see_whole_batches, Kind, Stores) {
  Kind kind;
  put_all(*kind.store, Table::kKeys, {{"left", "0"}, {"right", "0"}});
  std::atomic<bool> stop{false};
  std::atomic<uint64_t> torn{0}, views{0};
  std::vector<std::thread> readers;
  for (int i = 0; i < 3; ++i) {
    readers.emplace_back([&] {
      while (!stop) {
        auto view = kind.store->read();
        if (!view.ok() ||
            std::optional<std::string>((*view)->get(Table::kKeys, "left")) != (*view)->get(Table::kKeys, "right"))
          ++torn;
        ++views;
      }
    });
  }
  for (int round = 1; round < 40 || views < 1000; ++round) {
    put_all(*kind.store, Table::kKeys, {{"left", std::to_string(round)}, {"right", std::to_string(round)}});
  }
  stop = true;
  for (std::thread& reader : readers) reader.join();
  BOOST_TEST(torn == 0u);
}

// --- new files

BOOST_AUTO_TEST_CASE_TEMPLATE(a_compaction_frees_pages_and_new_keys_then_split_the_full_ones, Kind, Stores) {
  Kind kind;
  Entries stored;
  for (uint64_t i = 0; i < 20'000; ++i) stored[numbered(10 * i)] = std::string(100, 'v');
  put_all(*kind.store, Table::kKeys, stored);
  auto batch = batch_of(*kind.store);
  for (uint64_t i = 0; i < 20'000; i += 2) {
    BOOST_REQUIRE(batch->erase(Table::kKeys, numbered(10 * i)).ok());
    stored.erase(numbered(10 * i));
  }
  BOOST_REQUIRE(batch->commit().ok());
  batch.reset();
  const uint64_t before = kind.store->size_bytes();
  BOOST_REQUIRE(kind.store->compact({}).ok());
  BOOST_TEST(kind.store->size_bytes() < before / 2);
  BOOST_TEST((rows_of(*kind.store, Table::kKeys) == stored));

  const StoreStatistics packed = kind.store->statistics().value();
  Entries added;
  for (uint64_t i = 0; i < 20; ++i) added[numbered(10'000 * i + 1)] = incompressible(300);
  put_all(*kind.store, Table::kKeys, added);
  BOOST_TEST(kind.store->statistics()->used_bytes >= packed.used_bytes + 20 * packed.page_bytes);
}

BOOST_AUTO_TEST_CASE_TEMPLATE(a_merge_appears_only_when_it_is_installed, Kind, Stores) {
  const Entries old{{"a", "1"}, {"b", "2"}, {"d", "3"}, {"e", "4"}};
  const StoreMerge::Changes changes{.count = 2,
                                    .get_key = [](size_t number, std::string& key) { key = number == 0 ? "b" : "c"; },
                                    .write =
                                        [](size_t number, StoreMerge::OldValue value, WriteBatch& batch) {
                                          return batch.put(Table::kKeys, number == 0 ? "b" : "c",
                                                           std::string(value.value_or("new")) + '!');
                                        },
                                    .drops = [](std::string_view key) { return key == "d"; }};
  Kind kind;
  put_all(*kind.store, Table::kKeys, old);
  for (const bool installs : {false, true}) {
    BOOST_TEST((rows_of(*kind.store, Table::kKeys) == old));
    const auto merge = kind.store->begin_merge({{}, 0, 1 << 20, PacedWork::urgent(kind.store->pacer())});
    BOOST_REQUIRE(merge.value()->merge(Table::kKeys, changes).ok());
    if (installs) BOOST_REQUIRE(merge.value()->install().ok());
  }
  BOOST_TEST((rows_of(*kind.store, Table::kKeys) == Entries{{"a", "1"}, {"b", "2!"}, {"c", "new!"}, {"e", "4"}}));
}

// --- failures that are planned

BOOST_AUTO_TEST_CASE(a_failed_commit_in_memory_leaves_nothing_and_a_full_disk_may_heal) {
  MemoryStore store;
  store.fail_commits(1, ErrorCode::kFull);
  put_all(store, Table::kKeys, {{"a", "1"}});
  auto batch = batch_of(store);
  BOOST_REQUIRE(batch->put(Table::kKeys, "a", "2").ok());
  BOOST_TEST((batch->commit().error().code == ErrorCode::kFull));
  batch.reset();
  BOOST_TEST((rows_of(store, Table::kKeys) == Entries{{"a", "1"}}));
  put_all(store, Table::kKeys, {{"a", "3"}});
  BOOST_TEST((rows_of(store, Table::kKeys) == Entries{{"a", "3"}}));
}

BOOST_AUTO_TEST_CASE(after_a_broken_disk_in_memory_no_batch_follows) {
  MemoryStore store;
  store.fail_commits(0, ErrorCode::kIo);
  auto batch = batch_of(store);
  BOOST_TEST((batch->commit().error().code == ErrorCode::kIo));
  batch.reset();
  BOOST_TEST((store.write().error().code == ErrorCode::kIo));
  BOOST_TEST((store.write().error().code == ErrorCode::kIo));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
