#include "lmdb-store/backend/entry_compression.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "lmdb-store/backend/lmdb_rewrite.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(entry_compression_test)

namespace {

std::string partly_random(Random& random, size_t bytes, size_t random_bytes) {
  std::string value(bytes, 'v');
  for (size_t i = 0; i < random_bytes; ++i) value[i] = static_cast<char>(random.next());
  return value;
}

// Returns nullopt if the walk meets damage.
std::optional<Entries> walked(LmdbEnvironment& environment, Table table) {
  Entries entries;
  bool damaged = false;
  const auto entry = [&](std::string_view key, std::string_view value) { return entries.emplace(key, value).second; };
  (*environment.read_walkable())->walk(table, {}, {entry, [&](std::string_view) { damaged = true; }});
  return damaged ? std::nullopt : std::optional(entries);
}

}  // namespace

BOOST_AUTO_TEST_CASE(plain_and_compressed_entries_read_alike_and_a_compaction_compresses_all) {
  Random random(1);
  for (const Table table : {Table::kKeys, Table::kElements}) {
    TemporaryDirectory directory;
    const auto environment = open_environment(directory.path);
    Entries model;
    for (int round = 0; round < 3; ++round) {
      const auto batch = batch_of(*environment);
      for (int i = 0; i < 200; ++i) {
        const size_t bytes = random.below(uint64_t{128} << random.below(10));
        const std::string key = numbered(random.below(500));  // among elements, that of a chunk
        const std::string& value = model[key] = partly_random(random, bytes, bytes >> random.below(6));
        // The base class stores a value as it is.
        const Result<> stored = round < 2 ? batch->WriteBatch::put(table, key, value) : batch->put(table, key, value);
        BOOST_REQUIRE(stored.ok() && has(*batch, table, key, value));
      }
      BOOST_REQUIRE(batch->commit().ok());
    }
    for (const auto& [key, value] : model) BOOST_REQUIRE(has(*view_of(*environment), table, key, value));
    BOOST_TEST((rows_of(*environment, table) == model));
    const uint64_t before = environment->statistics()->used_bytes;
    BOOST_REQUIRE(environment->compact({}).ok());
    BOOST_TEST(environment->statistics()->used_bytes < before * 3 / 4);
    BOOST_TEST((walked(*environment, table) == model));
  }
}

BOOST_AUTO_TEST_CASE(every_damaged_byte_of_a_compressed_entry_is_noticed) {
  TemporaryDirectory directory;
  const auto environment = open_environment(directory.path);
  put_all(*environment, Table::kKeys, {{"the key", std::string(3000, 'v') + "last"}});
  const auto file = posix_file_system().open(environment->data_path(), FileSystem::Open::kExisting);
  std::string bytes(environment->size_bytes(), '\0');
  BOOST_REQUIRE((*file)->pread(bytes.data(), bytes.size(), 0).ok());
  const size_t first = bytes.find("the key"), end = bytes.find("last", first) + 4;
  BOOST_REQUIRE(first < end && end < first + 100);
  for (size_t at = first; at + 4 <= end; ++at) {
    std::string inverted = bytes.substr(at, 4);  // once this is exactly the checksum that marks the compression
    for (char& byte : inverted) byte = static_cast<char>(~byte);
    BOOST_REQUIRE((*file)->pwrite(inverted, at).ok());
    BOOST_CHECK_THROW(view_of(*environment)->get(Table::kKeys, "the key"), DamagedData);
    BOOST_TEST(!walked(*environment, Table::kKeys));
    BOOST_REQUIRE((*file)->pwrite(bytes.substr(at, 4), at).ok());
  }
}

BOOST_AUTO_TEST_CASE(only_useful_and_well_formed_blocks_are_taken) {
  Random random(2);
  std::string buffer, value;
  BOOST_TEST(!compress_entry(Table::kKeys, 20, partly_random(random, 4000, 2500), 4096, buffer));  // saves no page
  std::string block(compress_entry(Table::kKeys, 20, partly_random(random, 4000, 1500), 4096, buffer).value());
  BOOST_TEST((decompress_entry(block, value) && !decompress_entry(block.substr(0, 1000), value)));
  for (const uint32_t length : {0u, 3999u, 4001u, UINT32_MAX}) {
    store_le(block.data(), length);
    BOOST_TEST(!decompress_entry(block, value));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
