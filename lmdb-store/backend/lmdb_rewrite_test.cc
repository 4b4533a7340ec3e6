#include "lmdb-store/backend/lmdb_rewrite.h"

#include <sys/wait.h>
#include <unistd.h>

#include <boost/test/unit_test.hpp>
#include <csignal>
#include <map>
#include <thread>

#include "base/random.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(lmdb_rewrite_test)

namespace {

Entries numbered_entries(uint64_t count, size_t value_bytes) {
  Entries entries;
  for (uint64_t i = 0; i < count; ++i) entries.emplace_back(numbered(i), numbered(i) + std::string(value_bytes, 'v'));
  return entries;
}

// Returns the number of entries that are refused. All others must be right.
size_t refused_entries(Store& store, const Entries& entries) {
  size_t refused = 0;
  for (const auto& [key, value] : entries) {
    try {
      if (view_of(store)->get(Table::kKeys, key) != value) BOOST_FAIL("a wrong answer for " << key);
    } catch (const DamagedData&) {
      ++refused;
    }
  }
  return refused;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_migration_keeps_concurrent_changes) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path, {.checksums = false});
  const Entries entries = numbered_entries(4000, 5000);
  put_all(*environment, Table::kKeys, entries);
  std::map<std::string, std::string> model(entries.begin(), entries.end());
  std::atomic<bool> done{false};
  std::jthread migration([&] {
    (void)LmdbRewrite::compact(*environment, true, std::atomic<bool>(false));
    done = true;
  });
  for (Random random(1); !done; std::this_thread::sleep_for(std::chrono::milliseconds(1))) {
    const auto batch = batch_of(*environment);
    const std::string changed = numbered(random.below(5000)), erased = numbered(random.below(5000));
    BOOST_REQUIRE(batch->put(Table::kKeys, changed, model[changed] = erased).ok());
    model.erase(erased);
    BOOST_REQUIRE(batch->erase(Table::kKeys, erased).ok() && batch->commit().ok());
  }
  BOOST_TEST(environment->has_checksums());
  BOOST_TEST((rows_of(*environment, Table::kKeys) == Entries(model.begin(), model.end())));
}

BOOST_AUTO_TEST_CASE(a_migration_survives_being_killed_at_any_time) {
  TemporaryDirectory directory;
  const Entries entries = numbered_entries(2000, 5000);
  put_all(*open_environment(directory.path, {.checksums = false}), Table::kKeys, entries);
  bool migrated = false;
  for (useconds_t delay = 1000; !migrated; delay += delay / 2) {
    BOOST_REQUIRE(delay < 120'000'000);
    const pid_t child = ::fork();
    BOOST_REQUIRE(child >= 0);
    if (child == 0) ::_exit(!LmdbRewrite::compact(*open_environment(directory.path), true, std::atomic<bool>(false)));
    ::usleep(delay);
    ::kill(child, SIGKILL);
    ::waitpid(child, nullptr, 0);
    const auto environment = open_environment(directory.path);
    BOOST_REQUIRE(rows_of(*environment, Table::kKeys) == entries);
    BOOST_TEST(posix_file_system().list(directory.path)->size() == 2u);
    migrated = environment->has_checksums();
  }
}

// Keys, values, node headers and the page header. Whatever a look-up refuses, a walk must report.
BOOST_AUTO_TEST_CASE(no_damaged_byte_of_a_leaf_gives_a_wrong_answer) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  const Entries entries = numbered_entries(36, 250);
  put_all(*environment, Table::kKeys, entries);
  const auto file = posix_file_system().open(environment->data_path(), FileSystem::Open::kExisting);
  std::string bytes(environment->size_bytes(), '\0');
  BOOST_REQUIRE((*file)->pread(bytes.data(), bytes.size(), 0).ok());
  const size_t page_bytes = environment->statistics()->page_bytes;
  const size_t page = bytes.find(entries[18].second) / page_bytes * page_bytes;
  size_t noticed = 0;
  for (size_t at = page; at < page + page_bytes; ++at) {
    if (bytes[at] == 'v' && at % 50 != 0) continue;
    for (const int bit : {2, 64}) {
      BOOST_TEST_INFO_SCOPE("offset " << at - page << ", bit " << bit);
      BOOST_REQUIRE((*file)->pwrite(std::string(1, static_cast<char>(bytes[at] ^ bit)), at).ok());
      if (refused_entries(*environment, entries) == 0) continue;
      bool reported = false;
      const auto entry = [](std::string_view, std::string_view) { return true; };
      (*environment->read_walkable())->walk(Table::kKeys, {}, {entry, [&](std::string_view) { reported = true; }});
      BOOST_REQUIRE(reported);
      ++noticed;
    }
    BOOST_REQUIRE((*file)->pwrite(bytes.substr(at, 1), at).ok());
  }
  BOOST_TEST(noticed > 500u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
