// One shard's keys: rows in memory over the shard's LMDB environment. Keyspace owns the parts that do the work and
// hands them out. Each part uses only parts that are declared before it. Commands read through
// server/eval/evaluation.h.
//
// All parts belong to the shard's worker thread. The flush thread and the read pool touch only the jobs they are given.
//
// Reads and installs throw DamagedData for a key that is unreadable or lost. Applying a record does not throw; it marks
// the key as lost.
#pragma once

#include <cstdint>
#include <memory>

#include "base/result.h"
#include "lmdb-store/backend/store.h"
#include "lmdb-store/keyspace/cache_budget.h"
#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/damage_tracker.h"
#include "lmdb-store/keyspace/database_clearer.h"
#include "lmdb-store/keyspace/expiry_index.h"
#include "lmdb-store/keyspace/filter_builder.h"
#include "lmdb-store/keyspace/flusher.h"
#include "lmdb-store/keyspace/key_join.h"
#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/key_scanner.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/rebuilder.h"
#include "lmdb-store/keyspace/record_applier.h"
#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/keyspace/row_fetcher.h"
#include "lmdb-store/keyspace/salvager.h"
#include "lmdb-store/keyspace/string_chunks.h"
#include "lmdb-store/keyspace/write_credit.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/lost_keys.h"
#include "lmdb-store/rows/row_key.h"
#include "lmdb-store/rows/slot_statistics.h"

namespace capstan::lmdb_store {

class Keyspace {
 public:
  struct Options {
    uint64_t cache_bytes = uint64_t{1} << 30;    // clean rows and pages are evicted above this
    uint64_t dirty_bytes = uint64_t{256} << 20;  // a flush starts when this much has changed
    uint64_t batch_pages = 32 * 1024;            // pages that one LMDB transaction of a flush may copy (4 KiB each)
    // A store up to this size fits the page cache. While it is there, the worker reads it itself.
    uint64_t inline_read_bytes = uint64_t{1} << 30;
    bool verifies_filter = false;  // for tests: looks up every key that the filter calls absent
  };

  // Loads the metadata and the slot statistics. The store must outlive the keyspace. Errors: kCorrupt, kIo.
  static Result<std::unique_ptr<Keyspace>> open(Store& store, const Options& options);
  ~Keyspace();

  LogDictionary& logs() { return logs_; }
  const LostKeys& lost() const { return lost_; }
  const SlotStatistics& slots() const { return slots_; }
  Metadata& meta() { return meta_; }
  const Metadata& meta() const { return meta_; }
  RowCache& rows() { return rows_; }
  const RowCache& rows() const { return rows_; }
  CollectionCache& collections() { return collections_; }
  CacheBudget& memory() { return memory_; }
  const CacheBudget& memory() const { return memory_; }
  StringChunks& chunks() { return chunks_; }
  KeyReader& reader() { return reader_; }
  ExpiryIndex& expiry() { return expiry_; }
  Flusher& flusher() { return flusher_; }
  const Flusher& flusher() const { return flusher_; }
  WriteCredit& credit() { return credit_; }
  const WriteCredit& credit() const { return credit_; }
  RowFetcher& fetcher() { return fetcher_; }
  FilterBuilder& filter_builder() { return filter_builder_; }
  KeyScanner& scanner() { return scanner_; }
  DamageTracker& damage() { return damage_; }
  const DamageTracker& damage() const { return damage_; }
  Salvager& salvager() { return salvager_; }
  RecordApplier& applier() { return applier_; }
  Rebuilder& rebuilder() { return rebuilder_; }

  uint64_t unflushed_bytes() const { return memory_.dirty_bytes() + flusher_.flushing_bytes(); }

 private:
  Keyspace(Store& store, const Options& options, const RowKeys& row_keys, const StoredState& state);
  Result<> load_slots(Store& store);

  const RowKeys row_keys_;
  LogDictionary logs_;
  LostKeys lost_;
  SlotStatistics slots_;
  Metadata meta_;
  RowCache rows_;
  CollectionCache collections_;
  CacheBudget memory_;
  StringChunks chunks_;
  KeyReader reader_;
  RowFetcher fetcher_;
  FilterBuilder filter_builder_;
  ExpiryIndex expiry_;
  Flusher flusher_;
  WriteCredit credit_{rows_, memory_, flusher_};
  KeyScanner scanner_;
  KeyWriter writer_;
  KeyJoin join_;
  DamageTracker damage_;
  Salvager salvager_;
  DatabaseClearer clearer_;
  RecordApplier applier_;
  Rebuilder rebuilder_;
};

}  // namespace capstan::lmdb_store
