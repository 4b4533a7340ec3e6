// Builds a new data file for an environment in <directory>/rewrite/, and then renames it over the old one. A crash
// leaves one of the two files whole. Merges, compaction, the migration from format 2 and salvage all work this way.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/io/paced_work.h"

namespace capstan::lmdb_store {

// The disk space of a rewrite.
struct RewriteSpace {
  uint64_t live_bytes = UINT64_MAX;  // an estimate of the new file, if that is smaller than the pages in use
  uint64_t floor_bytes = 0;          // the rewrite fails with kFull when less is free
};

// An environment has one rewrite at a time, and outlives it. One thread at a time uses it.
class LmdbRewrite {
 public:
  // The free disk space that a copy of so many bytes may need.
  static uint64_t space_for(uint64_t bytes) { return bytes / 4 * 5; }
  // The same with the room for one slice, which begin() requires.
  static uint64_t space_to_begin(uint64_t bytes);
  // kFull: the disk has no room for a copy of the entries in use.
  static Result<std::unique_ptr<LmdbRewrite>> begin(LmdbEnvironment& source, bool checksums = true,
                                                    PacedWork pace = PacedWork::urgent(), RewriteSpace space = {});
  // Removes the new file unless it was installed.
  ~LmdbRewrite();

  // Rewrites an environment while it is read and written. Its writer waits for one slice of the copy at a time.
  // kCorrupt: it is damaged and needs a salvage instead.
  static Result<> compact(LmdbEnvironment& source, bool checksums, const std::atomic<bool>& cancelled,
                          RewriteSpace space = {});
  // Removes what a crash has left of a rewrite.
  static void remove_leftovers(const std::string& source_directory);

  // The new file derives these entries itself.
  static bool is_written_by_target(Table table, std::string_view key);

  // Buffers a change of the new file; nullopt erases. Returns false once a write has failed: commit() has the error.
  bool set(Table table, std::string_view key, std::optional<std::string_view> value);
  // Writes the buffered changes.
  Result<> commit();
  Store& target() { return *target_; }
  // For changes that need no buffer. Call write_back() after the batch's commit.
  Result<std::unique_ptr<WriteBatch>> begin_batch(uint64_t expected_bytes);
  // Hands the committed pages to the disk, at the pace. They are not durable until install().
  Result<> write_back();
  // What becomes of a report that the source is damaged.
  enum class Damage : bool { kKeep, kClear };
  // Replaces the source's file. Fails if the source has changed since begin().
  Result<> install(Damage damage = Damage::kClear);

 private:
  struct Change {
    Table table;
    std::string key;
    std::optional<std::string> value;
  };

  LmdbRewrite(LmdbEnvironment& source, PacedWork pace)
      : source_(source), source_commits_(source.commits_), pace_(std::move(pace)) {}
  Result<> write_changes();
  // These two need the source's write lock.
  Result<> copy_slice();
  Result<> replace_source();

  LmdbEnvironment& source_;
  const uint64_t source_commits_;
  const PacedWork pace_;
  std::unique_ptr<LmdbEnvironment> target_;
  std::unique_ptr<File> target_file_;  // open from the start, so that it learns of every failed write
  uint64_t floor_bytes_ = 0;
  uint64_t written_back_ = 0;  // an offset in it
  uint64_t slice_cost_ = 0;    // apart from appending
  std::vector<Change> changes_;
  std::vector<std::string> revisited_keys_;  // of those changes to Table::kKeys that are not appended
  uint64_t change_bytes_ = 0;
  Result<> result_;
  // A compaction has copied everything before this key of this table.
  unsigned table_ = 0;
  std::string next_key_;
};

}  // namespace capstan::lmdb_store
