// A StoreMerge of an LMDB environment. Unchanged entries are verified, and keep their bytes and checksums.
#pragma once

#include "lmdb-store/backend/lmdb_rewrite.h"

namespace capstan::lmdb_store {

class LmdbBatch;

class LmdbMerge final : public StoreMerge {
 public:
  LmdbMerge(LmdbEnvironment& source, MergeOptions options);
  LmdbMerge(const LmdbMerge&) = delete;
  ~LmdbMerge() override;

  // Call it before anything else.
  Result<> begin();
  Result<> merge(Table table, const Changes& changes) override;
  WriteBatch& batch() override;
  Result<> install() override;

 private:
  Result<> begin_batch();
  Result<> next_batch_if_full();
  Result<> merge_entry(Table table, const Changes& changes, std::string_view key, std::string_view stored);
  Result<> write_change(const Changes& changes, OldValue old);

  LmdbEnvironment& source_;
  MergeOptions options_;
  StoreStatistics sizes_;
  std::unique_ptr<LmdbRewrite> rewrite_;
  std::unique_ptr<LmdbBatch> batch_;
  // Of the old file and the changes.
  uint64_t done_bytes_ = 0;
  uint64_t done_before_batch_ = 0;
  size_t next_change_ = 0;
  std::string change_key_;
  std::string buffer_;
};

}  // namespace capstan::lmdb_store
