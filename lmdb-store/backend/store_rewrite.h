// The ways to give a Store a new file. The new file appears all at once: after a failure or a crash, the store has one
// of the two files whole. A store has one rewrite at a time, and outlives it. One thread at a time uses a rewrite.
#pragma once

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "lmdb-store/backend/store.h"
#include "lmdb-store/io/disk_budget.h"
#include "lmdb-store/io/paced_work.h"

namespace capstan::lmdb_store {

// The disk space to claim for a copy of so many bytes of pages. It includes the pages that one transaction copies.
inline uint64_t space_for_copy(uint64_t bytes) {
  constexpr uint64_t kEmptyFileBytes = 128 << 10;
  constexpr uint64_t kTransactionBytes = 4 << 20;
  return bytes / 4 * 5 + std::clamp(bytes, kEmptyFileBytes, kTransactionBytes);
}

// A new file that the caller fills. It is removed unless it was installed.
class StoreRewrite {
 public:
  // What becomes of a report that the old file is damaged.
  enum class Damage : bool { kKeep, kClear };

  virtual ~StoreRewrite() = default;
  // Buffers a change of the new file; nullopt erases. Returns false once a write has failed: commit() has the error.
  virtual bool set(Table table, std::string_view key, std::optional<std::string_view> value) = 0;
  // Writes the buffered changes.
  virtual Result<> commit() = 0;
  virtual Store& target() = 0;
  // Replaces the old file. Fails if that has changed since the rewrite began.
  virtual Result<> install(Damage damage) = 0;
};

struct CompactionOptions {
  DiskClaim claim = {};
  std::function<bool()> is_cancelled = [] { return false; };
};

struct MergeOptions {
  DiskClaim claim;
  uint64_t change_bytes;  // an estimate, of all tables
  uint64_t batch_bytes;   // of memory
  PacedWork pace;
  std::function<void(double share)> on_progress = [](double) {};
};

// A new file from the old one's entries and sorted changes to them, one table after the other. Nothing else may write
// the store meanwhile. Its functions throw DamagedData if the old file is damaged.
class StoreMerge {
 public:
  using OldValue = std::optional<std::string_view>;
  // Numbered in strictly ascending order of their keys.
  struct Changes {
    size_t count = 0;
    uint64_t bytes = 0;  // their part of MergeOptions::change_bytes
    std::function<void(size_t number, std::string& key)> get_key = {};
    // Puts the key's new entry, if it has one.
    std::function<Result<>(size_t number, OldValue old, WriteBatch& batch)> write = {};
    // Optional. Whether to leave out an entry that has no change.
    std::function<bool(std::string_view key)> drops = {};
  };

  virtual ~StoreMerge() = default;
  // Once for each table. kInvalid: the work was cancelled.
  virtual Result<> merge(Table table, const Changes& changes) = 0;
  // For a few changes to a table that has been merged.
  virtual WriteBatch& batch() = 0;
  // Replaces the old file, durably.
  virtual Result<> install() = 0;
};

}  // namespace capstan::lmdb_store
