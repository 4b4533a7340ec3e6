// Copies the intact part of a damaged store into a new file, and works out which keys were lost. LMDB cannot
// safely change a damaged tree in place. The slot statistics and the expiry index are derived anew from the keys.
//
// Salvager::begin() creates it, run() may then be called on any thread, and Salvager::finish() installs
// the result. No flush may run in between.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <atomic>
#include <map>
#include <memory>

#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/keyspace/stored_key.h"

namespace capstan::lmdb_store {

class Salvage {
 public:
  // row_keys and state: what the table `meta` should hold. They replace it, in case it is damaged.
  Salvage(Store& source, const RowKeys& row_keys, StoredState state);

  // See Store::begin_salvage() for the estimate.
  Result<> run(const std::atomic<bool>& cancelled, std::optional<uint64_t> estimated_bytes = std::nullopt);
  // Replaces the damaged file. One that no other replica backs up is kept as data.mdb.damaged, if keys were lost.
  Result<> install();

  const LostKeys& lost() const { return lost_; }
  // Whether chunks or pages of this generation are missing.
  bool is_broken(uint64_t generation) const { return broken_.contains(generation); }
  // Whether the bucket's rows have valid checksums but contradict its digest.
  bool is_outdated(MerkleBucket bucket) const { return outdated_.contains(bucket); }

 private:
  // Adds the unreadable stretches to `gaps`, as ranges of the keys' first eight bytes.
  void walk(Table table, LostKeys& gaps, absl::FunctionRef<bool(std::string_view, std::string_view)> visit);
  bool copy_key(std::string_view key, std::string_view value);
  void lose(const StoredRow& row);
  void find_unnamed_losses();
  Result<> write_metadata();

  Store& source_;
  const RowKeys row_keys_;
  StoredState state_;
  LogDictionary logs_;
  const std::atomic<bool>* cancelled_ = nullptr;
  std::unique_ptr<StoreRewrite> rewrite_;
  Result<> result_;
  std::map<MerkleBucket, SlotStatistic> copied_;
  LostKeys key_gaps_;
  LostKeys lost_;
  absl::flat_hash_set<uint64_t> broken_;
  absl::flat_hash_set<uint64_t> outdated_;
};

}  // namespace capstan::lmdb_store
