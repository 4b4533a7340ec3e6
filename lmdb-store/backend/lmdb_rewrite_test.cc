#include "lmdb-store/backend/lmdb_rewrite.h"

#include <lmdb.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/test/unit_test.hpp>
#include <csignal>
#include <filesystem>
#include <thread>

#include "base/random.h"
#include "lmdb-store/io/disk.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/keyspace/file_upgrade.h"
#include "lmdb-store/testing/fault_file.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(lmdb_rewrite_test)

namespace {

Entries numbered_entries(uint64_t count, size_t value_bytes) {
  Entries entries;
  const std::string filler = incompressible(value_bytes);
  for (uint64_t i = 0; i < count; ++i) entries.emplace(numbered(i), numbered(i) + filler);
  return entries;
}

// Writes a data file as release 0.1 did, with these keys.
void write_format_2(const std::string& directory, const Entries& entries) {
  MDB_env* env = nullptr;
  MDB_txn* txn = nullptr;
  BOOST_REQUIRE(mdb_env_create(&env) == 0 && mdb_env_set_maxdbs(env, kTables) == 0);
  BOOST_REQUIRE(mdb_env_set_mapsize(env, 64 << 20) == 0 && mdb_env_open(env, directory.c_str(), 0, 0640) == 0);
  BOOST_REQUIRE(mdb_txn_begin(env, nullptr, 0, &txn) == 0);
  MDB_dbi tables[kTables];
  for (unsigned i = 0; i < kTables; ++i) BOOST_REQUIRE(mdb_dbi_open(txn, kTableNames[i], MDB_CREATE, &tables[i]) == 0);
  const auto put = [&](Table table, std::string key, std::string value) {
    MDB_val key_bytes{key.size(), key.data()}, value_bytes{value.size(), value.data()};
    BOOST_REQUIRE(mdb_put(txn, tables[index_of(table)], &key_bytes, &value_bytes, 0) == 0);
  };
  put(Table::kMeta, std::string(kFormatKey), {2, 0, 0, 0});
  for (const auto& [key, value] : entries) put(Table::kKeys, key, value);
  BOOST_REQUIRE(mdb_txn_commit(txn) == 0);
  mdb_env_close(env);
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

// Returns false if the child has ended first.
bool wait_until_written(pid_t child, const std::string& path, off_t bytes) {
  for (struct stat status{}; ::stat(path.c_str(), &status) != 0 || status.st_size < bytes; ::usleep(100)) {
    if (::waitpid(child, nullptr, WNOHANG) == child) return false;
  }
  return true;
}

// A volume whose free space only the new file of a rewrite takes.
class VolumeOfRewrite : public FaultFileSystem {
 public:
  static constexpr uint64_t kFreeBytes = 6 << 20;

  VolumeOfRewrite() : FaultFileSystem(1) {}
  uint64_t least_free_bytes() const { return least_free_bytes_; }

  std::optional<VolumeSize> volume_size(const std::string& path) override {
    std::error_code missing;
    const uint64_t written = std::filesystem::file_size(path + "/rewrite/data.mdb", missing);
    VolumeSize volume;
    volume.total_bytes = uint64_t{1} << 30;
    volume.free_bytes = missing ? kFreeBytes : kFreeBytes - std::min(kFreeBytes, written);
    least_free_bytes_ = std::min(least_free_bytes_, volume.free_bytes);
    return volume;
  }

 private:
  uint64_t least_free_bytes_ = kFreeBytes;
};

}  // namespace

// A flush that runs beside the compaction needs the space below the floor.
BOOST_AUTO_TEST_CASE(a_compaction_that_does_not_fit_gives_up_near_its_floor) {
  constexpr uint64_t kKeys = 100'000;
  for (const bool has_scattered_changes : {false, true}) {
    TemporaryDirectory directory;
    VolumeOfRewrite volume;
    const auto environment = open_environment(directory.path, {.syncs = false, .disk = std::make_shared<Disk>(volume)});
    Entries model = numbered_entries(kKeys, 100);
    put_all(*environment, Table::kKeys, model);
    const uint64_t floor = environment->measure_space().floor(DiskUse::kShrinking);
    Result<DiskClaim> claim = environment->claim_space(DiskUse::kShrinking, 1);
    BOOST_REQUIRE(claim.ok());

    std::atomic<bool> done{false};
    Result<> result;
    std::jthread compaction([&] {
      result = environment->compact({std::move(*claim)});
      done = true;
    });
    Random random(1);
    for (int batches = 0; has_scattered_changes && batches < 100 && !done; ++batches) {
      const auto batch = batch_of(*environment);
      for (int i = 0; i < 2000; ++i) {
        const std::string key = numbered(random.below(kKeys));
        BOOST_REQUIRE(batch->put(Table::kKeys, key, model[key] = std::string(100, 'w')).ok());
      }
      BOOST_REQUIRE(batch->commit().ok());
    }
    compaction.join();

    BOOST_REQUIRE(!result.ok());
    BOOST_TEST((result.error().code == ErrorCode::kFull));
    BOOST_TEST(volume.least_free_bytes() >= floor / 4 * 3);
    BOOST_TEST((rows_of(*environment, Table::kKeys) == model));
  }
}

BOOST_AUTO_TEST_CASE(a_compaction_keeps_concurrent_changes) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  const Entries entries = numbered_entries(4000, 5000);
  put_all(*environment, Table::kKeys, entries);
  Entries model = entries;
  std::atomic<bool> done{false};
  std::jthread compaction([&] {
    (void)environment->compact({});
    done = true;
  });
  Random random(1);
  // Bounded, because batches without a pause may keep the compaction from the write lock.
  for (int batches = 0; batches < 2000 && !done; ++batches) {
    std::this_thread::yield();
    const auto batch = batch_of(*environment);
    const std::string changed = numbered(random.below(5000)), erased = numbered(random.below(5000));
    BOOST_REQUIRE(batch->put(Table::kKeys, changed, model[changed] = erased).ok());
    model.erase(erased);
    BOOST_REQUIRE(batch->erase(Table::kKeys, erased).ok() && batch->commit().ok());
  }
  compaction.join();
  BOOST_TEST((rows_of(*environment, Table::kKeys) == model));
}

BOOST_AUTO_TEST_CASE(a_migration_survives_being_killed_at_any_time) {
  TemporaryDirectory directory;
  const Entries entries = numbered_entries(2000, 5000);
  write_format_2(directory.path, entries);
  BOOST_TEST(!open_environment(directory.path)->write().ok());
  bool migrated = false;
  for (off_t written = 0; !migrated; written += 2 << 20) {
    BOOST_REQUIRE(written < 64 << 20);
    const pid_t child = ::fork();
    BOOST_REQUIRE(child >= 0);
    if (child == 0) ::_exit(!upgrade_file(*open_environment(directory.path)));
    if (wait_until_written(child, directory.path + "/rewrite/data.mdb", written)) {
      ::kill(child, SIGKILL);
      ::waitpid(child, nullptr, 0);
    }
    const auto environment = open_environment(directory.path);
    BOOST_REQUIRE(rows_of(*environment, Table::kKeys) == entries);
    BOOST_TEST(posix_file_system().list(directory.path)->size() == 2u);
    migrated = environment->format() == kNewestFormat;
  }
}

BOOST_AUTO_TEST_CASE(scattered_changes_misplace_pages_and_a_compaction_orders_them) {
  for (const size_t value_bytes : {1500, 3000}) {
    TemporaryDirectory directory;
    const auto environment = open_environment(directory.path);
    Entries entries = numbered_entries(3000, value_bytes);
    put_all(*environment, Table::kKeys, entries);
    std::erase_if(entries, [](const auto& entry) { return entry.first.back() != '0'; });
    put_all(*environment, Table::kKeys, entries);
    const uint64_t misplaced = environment->sample_pages().value().misplaced_pages;
    BOOST_TEST((misplaced > 250 && misplaced < 350), misplaced);
    BOOST_REQUIRE(environment->compact({}).ok());
    BOOST_TEST(environment->sample_pages().value().misplaced_pages < 30U);
  }
}

BOOST_AUTO_TEST_CASE(a_sample_finds_the_space_that_a_compaction_frees_in_half_filled_pages) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  Entries last;
  for (const char* const key : {"~1", "~2", "~3"}) last.emplace(key, "v");
  put_all(*environment, Table::kKeys, last);
  put_all(*environment, Table::kKeys, numbered_entries(20'000, 100));
  const uint64_t before = environment->size_bytes();
  const uint64_t spare = environment->sample_pages().value().spare_bytes;
  BOOST_REQUIRE(environment->compact({}).ok());
  const uint64_t freed = before - environment->size_bytes();
  BOOST_TEST((spare > before / 3 && spare < freed / 5 * 6), spare << " of " << freed);
  BOOST_TEST(environment->sample_pages().value().spare_bytes < before / 20);
}

BOOST_AUTO_TEST_CASE(gaps_that_a_compaction_leaves_between_large_and_small_entries_are_not_spare) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  Entries entries = numbered_entries(3000, 1950);
  for (auto& [key, value] : entries) value.resize(key.back() == '0' ? value.size() : 1);
  put_all(*environment, Table::kKeys, entries);
  BOOST_REQUIRE(environment->compact({}).ok());
  BOOST_TEST(environment->size_bytes() > 300U * 4096);  // each large entry has a page of its own
  BOOST_TEST(environment->sample_pages().value().spare_bytes < environment->size_bytes() / 20);
}

// Keys, values and headers of a leaf and of the branch above it. Whatever a look-up refuses, a walk must report.
BOOST_AUTO_TEST_CASE(no_damaged_byte_of_a_page_gives_a_wrong_answer) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  Entries entries;
  for (uint64_t i = 0; i < 38; ++i)
    entries[numbered(i)] = numbered(i) + std::string(240, 'v');  // too small to compress
  put_all(*environment, Table::kKeys, entries);
  const auto file = posix_file_system().open(environment->data_path(), FileSystem::Open::kExisting);
  std::string bytes(environment->size_bytes(), '\0');
  BOOST_REQUIRE((*file)->pread(bytes.data(), bytes.size(), 0).ok());
  const size_t page_bytes = environment->statistics()->page_bytes;
  const size_t page = bytes.find(entries.at(numbered(18))) / page_bytes * page_bytes;
  size_t noticed = 0;
  for (size_t at = 0; at < bytes.size(); ++at) {
    const size_t start = at - at % page_bytes;
    const bool in_branch = bytes[start + 10] == 1;
    const bool filler = at > start + 32 && bytes.compare(at - 8, 9, std::string(9, bytes[at])) == 0 && at % 50 != 0;
    if ((start != page && !in_branch) || filler) continue;
    for (const int bit : {1, 2, 64}) {
      BOOST_TEST_INFO_SCOPE("offset " << at << ", bit " << bit);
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

BOOST_AUTO_TEST_CASE(splits_and_merges_never_look_like_damage) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  Random random(2);
  for (int round = 0; round < 16; ++round) {
    const auto batch = batch_of(*environment);
    for (int change = 0; change < 1500; ++change) {
      const uint64_t number = random.below(1500);
      const std::string key = numbered(number) + std::string(number * 37 % 490, 'k');
      const bool puts = random.chance(round % 8 < 3 ? 0.9 : 0.02);
      BOOST_REQUIRE(
          (puts ? batch->put(Table::kKeys, key, incompressible(random.below(3000))) : batch->erase(Table::kKeys, key))
              .ok());
    }
    BOOST_REQUIRE(batch->commit().ok());
    Entries walked;
    const auto entry = [&](std::string_view key, std::string_view value) {
      walked.emplace(key, value);
      return true;
    };
    (*environment->read_walkable())->walk(Table::kKeys, {}, {entry, [](std::string_view) { BOOST_FAIL("damage"); }});
    BOOST_REQUIRE(walked == rows_of(*environment, Table::kKeys));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
