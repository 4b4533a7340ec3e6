#include <boost/test/unit_test.hpp>

#include "base/hash.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(keyspace_damage_test)

namespace {

// The keys "good" and "bad", on disk only and too large to be read on the worker.
struct DamagedKeyspace {
  DamagedKeyspace() {
    set("good", "stays", keyspace->meta().applied());
    set("bad", "gets damaged", keyspace->meta().applied());
    BOOST_REQUIRE(keyspace->flusher().begin(0, Flusher::kWhole)->run().ok());
    keyspace = open();
    const auto file = posix_file_system().open(environment->data_path(), FileSystem::Open::kExisting);
    std::string bytes(environment->size_bytes(), '\0');
    BOOST_REQUIRE((*file)->pread(bytes.data(), bytes.size(), 0).ok());
    BOOST_REQUIRE((*file)->pwrite("!", bytes.find("gets damaged")).ok());
  }
  std::unique_ptr<Keyspace> open() { return std::move(*Keyspace::open(*environment, {.inline_read_bytes = 0})); }
  // Each record comes from a writer of its own.
  void set(std::string_view key, std::string_view value, const Clock& context) {
    Record record;
    record.dot = {LogId{++writers}, 1};
    record.context = context;
    record.keys.push_back({0, true, key, {ElementEffect()}});
    record.keys[0].elements[0].value = value;
    keyspace->applier().apply(record, Replay::kNo);
  }
  bool has(std::string_view key) { return keyspace->rows().find(0, key, hash64(key)).row != nullptr; }

  TemporaryDirectory directory;
  std::unique_ptr<LmdbEnvironment> environment = open_environment(directory.path);
  std::unique_ptr<Keyspace> keyspace = open();
  uint64_t writers = 0;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(damage_that_the_read_pool_meets_fails_only_its_key, DamagedKeyspace) {
  Completions completions([] {});
  ReadPool pool{WithoutThreads{}};
  bool ready = false;
  keyspace->fetcher().attach(pool, completions);
  keyspace->fetcher().fetch({{false, 0, "bad"}, {false, 0, "good"}}, [&ready] { ready = true; });
  pool.run_next();
  completions.drain();
  BOOST_TEST((ready && has("good")));
  BOOST_CHECK_THROW(has("bad"), DamagedData);
  BOOST_REQUIRE(keyspace->salvager().salvage_now().ok());
  BOOST_CHECK_THROW(has("bad"), DamagedData);
}

BOOST_FIXTURE_TEST_CASE(a_concurrent_write_does_not_restore_a_lost_key, DamagedKeyspace) {
  set("bad", "may have a sibling", {});
  BOOST_CHECK_THROW(has("bad"), DamagedData);
  set("bad", "replaces all", keyspace->meta().applied());
  BOOST_REQUIRE(keyspace->salvager().salvage_now().ok());
  BOOST_TEST((has("bad") && !keyspace->damage().damaged()));
  BOOST_TEST(keyspace->slots().keys(0) == 2u);
}

BOOST_FIXTURE_TEST_CASE(a_clear_that_meets_damage_spares_the_intact_concurrent_keys, DamagedKeyspace) {
  Record clear;
  clear.context = keyspace->meta().applied();
  const std::string later = "foo";
  BOOST_REQUIRE(slot_of(later) > slot_of("bad"));
  set(later, "concurrent", {});
  clear.dot = {LogId{++writers}, 1};
  clear.clears.push_back(0);
  keyspace->applier().apply(clear, Replay::kNo);
  BOOST_REQUIRE(keyspace->salvager().salvage_now().ok());
  BOOST_TEST(has(later));
  BOOST_TEST((keyspace->lost().contains_key(0, "bad") && (keyspace->lost().contains_key(0, "good") || !has("good"))));
}

BOOST_FIXTURE_TEST_CASE(a_replay_salvages_at_once_but_only_during_recovery, DamagedKeyspace) {
  keyspace->salvager().end_recovery();
  keyspace->salvager().prepare_replay(0, "bad");
  BOOST_TEST(keyspace->salvager().salvages() == 0u);
  keyspace = open();
  keyspace->salvager().prepare_replay(0, "bad");
  BOOST_TEST((keyspace->salvager().salvages() == 1 && !keyspace->damage().needs_salvage()));
  BOOST_TEST((keyspace->lost().contains_key(0, "bad") && keyspace->slots().keys(0) == 1));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
