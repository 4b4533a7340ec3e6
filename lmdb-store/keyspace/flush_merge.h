// Flushes a job by merging its rows and the data file into a new file. The tables end up as after a flush in place
// (flush.h). The new file appears all at once, so this needs no marks for unfinished work. Runs on any one thread.
#pragma once

#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/keyspace/flush.h"

namespace capstan::lmdb_store {

class FlushMerge {
 public:
  // Precondition: the job clears no database.
  FlushMerge(const FlushJob& job, const RowKeys& row_keys, StoreMerge& file);

  Result<> run();
  // After run().
  uint64_t rows_written() const { return rows_written_; }
  bool has_named(uint64_t generation) const { return named_.contains(generation); }

 private:
  struct ExpiryChange {
    int64_t at_ms;
    uint32_t row;  // in rows_
    bool adds;

    bool operator==(const ExpiryChange&) const = default;
  };

  Result<> merge_meta();
  Result<> merge_keys();
  Result<> write_key(size_t number, StoreMerge::OldValue old, WriteBatch& batch);
  void note_change(uint32_t row, const RowStanding& before, const RowStanding& after);
  Result<> merge_elements();
  Result<> merge_expiry();
  Result<> merge_slots();
  RowKey key_of(const TableRow& row) const { return row_keys_.row_key(row.sort_key, row.key()); }

  const FlushJob& job_;
  const RowKeys& row_keys_;
  StoreMerge& file_;
  LogDictionary logs_;
  DirtySet::Rows rows_;  // the key rows, in LMDB's order
  uint64_t key_bytes_ = 0;
  uint64_t rows_written_ = 0;
  std::string buffer_;

  // What the tables `meta` and `keys` imply for the others.
  absl::flat_hash_set<uint64_t> marked_;     // generations whose stored rows are left out
  absl::flat_hash_set<uint64_t> forgotten_;  // generations whose new rows are left out too
  absl::flat_hash_set<uint64_t> named_;
  std::vector<ExpiryChange> expiry_changes_;
  std::vector<std::pair<SlotKey, SlotStatistic>> slot_changes_;
};

}  // namespace capstan::lmdb_store
