// Builds a new data file for an environment in <directory>/rewrite/, and then renames it over the old one. A crash
// leaves one of the two files whole. Compaction, the migration from format 2 and salvage all work this way.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "lmdb-store/backend/lmdb_environment.h"

namespace capstan::lmdb_store {

// An environment has one rewrite at a time, and outlives it. One thread at a time uses it.
class LmdbRewrite {
 public:
  // kFull: the disk has no room for a copy of the entries in use.
  static Result<std::unique_ptr<LmdbRewrite>> begin(LmdbEnvironment& source, bool checksums = true);
  // Removes the new file unless it was installed.
  ~LmdbRewrite();

  // Rewrites an environment while it is read and written. Its writer waits for one slice of the copy at a time.
  // kCorrupt: it is damaged and needs a salvage instead.
  static Result<> compact(LmdbEnvironment& source, bool checksums, const std::atomic<bool>& cancelled);
  // Removes what a crash has left of a rewrite.
  static void remove_leftovers(const std::string& source_directory);

  // Buffers a change of the new file; nullopt erases. Returns false once a write has failed: commit() has the error.
  bool set(Table table, std::string_view key, std::optional<std::string_view> value);
  // Writes the buffered changes.
  Result<> commit();
  Store& target() { return *target_; }
  // Replaces the source's file, and clears its damage. Fails if the source has changed since begin().
  Result<> install();

 private:
  struct Change {
    Table table;
    std::string key;
    std::optional<std::string> value;
  };

  explicit LmdbRewrite(LmdbEnvironment& source) : source_(source), source_commits_(source.commits_) {}
  Result<> write_changes();
  // These two need the source's write lock.
  Result<> copy_slice();
  Result<> replace_source();

  LmdbEnvironment& source_;
  const uint64_t source_commits_;
  std::unique_ptr<LmdbEnvironment> target_;
  std::vector<Change> changes_;
  uint64_t change_bytes_ = 0;
  Result<> result_;
  // A compaction has copied everything before this key of this table.
  unsigned table_ = 0;
  std::string next_key_;
};

}  // namespace capstan::lmdb_store
