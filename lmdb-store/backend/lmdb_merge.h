// Writes a new data file from an environment's entries and sorted changes to them, one table after the other. Unchanged
// entries are verified, and keep their bytes and checksums. Nothing else may write or rewrite the environment
// meanwhile.
//
// Its functions throw DamagedData if the old file is damaged. After any failure, that file is as it was.
#pragma once

#include "lmdb-store/backend/lmdb_rewrite.h"

namespace capstan::lmdb_store {

class LmdbBatch;

class LmdbMerge {
 public:
  struct Limits {
    uint64_t change_bytes;  // an estimate, of all tables
    uint64_t batch_bytes;   // of memory
    uint64_t spare_bytes;   // of disk space, which it leaves free
  };
  using OldValue = std::optional<std::string_view>;
  // Numbered in strictly ascending order of their keys.
  struct Changes {
    size_t count = 0;
    uint64_t bytes = 0;  // their part of Limits::change_bytes
    std::function<void(size_t number, std::string& key)> get_key = {};
    // Puts the key's new entry, if it has one.
    std::function<Result<>(size_t number, OldValue old, WriteBatch& batch)> write = {};
    // Optional. Whether to leave out an entry that has no change.
    std::function<bool(std::string_view key)> drops = {};
  };

  // on_progress gets a share from 0 to 1. Precondition: the source has checksums.
  LmdbMerge(LmdbEnvironment& source, Limits limits, PacedWork pace, std::function<void(double)> on_progress);
  LmdbMerge(const LmdbMerge&) = delete;
  ~LmdbMerge();

  // kFull: the disk lacks room for the new file beside those of other merges.
  Result<> begin();
  // Once for each table. kInvalid: the work was cancelled.
  Result<> merge(Table table, const Changes& changes);
  // For a few changes to a table that has been merged.
  WriteBatch& batch();
  // Replaces the old file, durably.
  Result<> install();

 private:
  Result<> begin_batch();
  Result<> next_batch_if_full();
  Result<> reserve_space();
  Result<> merge_entry(Table table, const Changes& changes, std::string_view key, std::string_view stored);
  Result<> write_change(const Changes& changes, OldValue old);

  LmdbEnvironment& source_;
  const Limits limits_;
  const PacedWork pace_;
  const std::function<void(double)> on_progress_;
  LmdbEnvironment::Statistics sizes_;
  std::unique_ptr<LmdbRewrite> rewrite_;
  std::unique_ptr<LmdbBatch> batch_;
  uint64_t reserved_bytes_ = 0;
  // Of the old file and the changes.
  uint64_t done_bytes_ = 0;
  uint64_t done_before_batch_ = 0;
  size_t next_change_ = 0;
  std::string change_key_;
  std::string buffer_;
};

}  // namespace capstan::lmdb_store
