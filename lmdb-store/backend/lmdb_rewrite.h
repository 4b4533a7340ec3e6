// Builds a new data file for an environment in <directory>/rewrite/, and then renames it over the old one. A crash
// leaves one of the two files whole. Merges, compaction, the migration from format 2 and salvage all work this way.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/io/file.h"

namespace capstan::lmdb_store {

class LmdbRewrite final : public StoreRewrite {
 public:
  static Result<std::unique_ptr<LmdbRewrite>> begin(LmdbEnvironment& source, PacedWork pace, DiskClaim claim);
  ~LmdbRewrite() override;

  // See Store::compact().
  static Result<> compact(LmdbEnvironment& source, CompactionOptions options);
  // Removes what a crash has left of a rewrite.
  static void remove_leftovers(const std::string& source_directory);

  // The new file derives these entries itself.
  static bool is_written_by_target(Table table, std::string_view key);

  bool set(Table table, std::string_view key, std::optional<std::string_view> value) override;
  Result<> commit() override;
  Store& target() override { return *target_; }
  Result<> install(Damage damage) override;

  // For changes that need no buffer. Call write_back() after the batch's commit.
  Result<std::unique_ptr<WriteBatch>> begin_batch(uint64_t expected_bytes);
  // Hands the committed pages to the disk, at the pace. They are not durable until install().
  Result<> write_back();

 private:
  struct Change {
    Table table;
    std::string key;
    std::optional<std::string> value;
  };

  LmdbRewrite(LmdbEnvironment& source, PacedWork pace, DiskClaim claim)
      : source_(source), source_commits_(source.commits_), pace_(std::move(pace)), claim_(std::move(claim)) {}
  Result<> write_changes();
  // These two need the source's write lock.
  Result<> copy_slice();
  Result<> replace_source();

  LmdbEnvironment& source_;
  const uint64_t source_commits_;
  const PacedWork pace_;
  DiskClaim claim_;
  std::unique_ptr<LmdbEnvironment> target_;
  std::unique_ptr<File> target_file_;  // open from the start, so that it learns of every failed write
  uint64_t written_back_ = 0;          // an offset in it
  uint64_t slice_cost_ = 0;            // apart from appending
  std::vector<Change> changes_;
  std::vector<std::string> revisited_keys_;  // of those changes to Table::kKeys that are not appended
  uint64_t change_bytes_ = 0;
  uint64_t copied_page_bytes_ = 0;  // that the changes which are not appended may add to the file
  Result<> result_;
  // A compaction has copied everything before this key of this table.
  unsigned table_ = 0;
  std::string next_key_;
};

}  // namespace capstan::lmdb_store
