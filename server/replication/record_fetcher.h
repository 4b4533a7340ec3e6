// Fetches the rows that the next records of a log will change, so that applying them does not wait for the disk. It
// only warms the cache: a record whose rows are missing all the same reads them itself. Belongs to the shard's worker.
#pragma once

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

// What happens to a record whose rows are not in memory.
enum class ColdRecords : uint8_t {
  kPostpone,  // until the read pool has fetched them
  kBlock,     // this thread reads them, in parallel with those of the next records
};

// Adds the record's key rows that have to be fetched.
void add_missing_rows(const Record& record, const lmdb_store::RowCache& rows, lmdb_store::WantedRows& wanted);

class RecordFetcher {
 public:
  // The records that are not applied yet.
  struct Unapplied {
    LogId log;
    uint64_t first;
    uint64_t last;
    absl::FunctionRef<std::string_view(uint64_t number)> encoded;
  };

  // Starts the next fetch if one is due. Returns whether the first record should be applied now.
  bool prepare(lmdb_store::Keyspace& keyspace, const Unapplied& records, ColdRecords cold) {
    keyspace.rows().update_read_mode();
    return keyspace.rows().reads_at_once() || fetch(keyspace, records, cold);
  }

 private:
  bool fetch(lmdb_store::Keyspace& keyspace, const Unapplied& records, ColdRecords cold);

  lmdb_store::PolledFetch fetch_;
  uint64_t previous_batch_ = 0;  // its last record
  uint64_t ready_ = 0;           // the records up to here need not wait for the running fetch
  uint64_t requested_ = 0;       // nor these, once it has ended
};

}  // namespace capstan
