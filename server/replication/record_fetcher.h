// Fetches the rows and pages that the next records of a log will change, so that applying them does not wait for the
// disk. It only warms the cache: a record whose rows are missing all the same reads them itself. Belongs to the shard's
// worker.
#pragma once

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

// What happens to a record whose rows are not in memory.
enum class ColdRecords : uint8_t {
  kPostpone,  // until the read pool has fetched them
  kBlock,     // this thread reads them, in parallel with those of the next records
};

// Adds what has to be fetched for the record: key rows, and the pages of those in memory. Returns true if these may
// name further pages, so that another round should follow the fetch.
bool add_missing_rows(const Record& record, lmdb_store::Keyspace& keyspace, lmdb_store::WantedRows& wanted);
// Enough for a key row and two trees. It also ends the rounds if pages are evicted as fast as they arrive.
inline constexpr unsigned kMaxFetchRounds = 8;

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
  void fetch_now(lmdb_store::Keyspace& keyspace, const Unapplied& records);
  lmdb_store::WantedRows plan_batch(lmdb_store::Keyspace& keyspace, const Unapplied& records);
  lmdb_store::WantedRows plan_round(lmdb_store::Keyspace& keyspace, const Unapplied& records, uint64_t last);

  lmdb_store::PolledFetch fetch_;
  uint64_t previous_batch_ = 0;  // its last record
  uint64_t ready_ = 0;           // the records up to here need not wait for the running fetch
  uint64_t requested_ = 0;       // nor these, once its last round has ended
  unsigned rounds_left_ = 0;     // of the batch
};

}  // namespace capstan
