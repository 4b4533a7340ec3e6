// A flush: writes the rows that changed to LMDB, in key order, and then the clock that LMDB stands for. It runs on the
// flush thread while the worker goes on, in parts: each job takes some buckets of changed rows (dirty_set.h), and only
// these do not change meanwhile (row.h). A round of jobs takes every bucket once. The clock and the journal's position
// are those of the round's beginning, when every row still to be taken was at least that new, and come with the last
// transaction of its last job.
//
// So LMDB usually holds rows newer than its clock. That is the state of a rebuild (model, "Rebuild"): each row as of a
// clock between the stored one and that of its job, the journal complete up to there, because it is synced before a job
// begins. Replaying the records above LMDB's clock (Replay::kYes) leads to the same state. It is also what makes a
// crash at any point, several transactions per job and giving up a round harmless. Slot statistics and the expiry index
// are changed in the transaction that changes the rows, so they always fit the rows; what rows may refer to (logs,
// generations, the newest records) comes with the first transaction of a job. Chunks of long strings and the key rows
// that name them must go together: a bucket with chunks is written in one transaction. Only the chunks of a large new
// string go ahead, marked as the pages of a new collection are.
//
// A transaction is committed when it has copied batch_pages pages, which bounds its memory, or a burst's worth for the
// disk. A job with a whole round may merge into a new file instead (flush_merge.h).
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "lmdb-store/backend/store.h"
#include "lmdb-store/collections/collection.h"
#include "lmdb-store/io/disk_budget.h"
#include "lmdb-store/io/paced_work.h"
#include "lmdb-store/journal/journal_format.h"
#include "lmdb-store/keyspace/row_standing.h"
#include "lmdb-store/rows/dirty_set.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/lost_keys.h"
#include "lmdb-store/rows/row_key.h"
#include "lmdb-store/rows/slot_statistics.h"
#include "lmdb-store/rows/string_form.h"
#include "quorum/model/clock.h"
#include "quorum/model/record.h"

namespace capstan::lmdb_store {

// Log R as the shard last promised to go on with it (model, "Identities").
struct AgreedLog {
  LogId id;
  std::string boot;               // of the system during which records were appended to it
  bool tail_may_be_lost = false;  // if that system crashes

  bool operator==(const AgreedLog&) const = default;
};

// Of a shard's keys from another replica (model, "Rebuild"). Until a state is stored that began after its end, LMDB may
// hold a part of them, beside a clock that says otherwise: it is marked, from the first transaction that changes a row.
enum class Rebuild : uint8_t { kNone, kUnderWay, kEnded };

// What LMDB's meta table says about the state it holds.
struct StoredState {
  Clock applied;
  Hlc stamp;
  AgreedLog agreed;
  Position position = 0;  // everything of the shard below it in the journals is contained
  std::string group;      // what belongs to the state where several replicas agree on log R; opaque here, else empty
  uint64_t next_generation = 1;
  std::vector<LogId> logs;
  Rebuild rebuild = Rebuild::kNone;
  // No row is newer than these.
  Clock newest;
  Hlc newest_stamp;
  LostKeys lost = {};
};
Result<StoredState> read_state(ReadView& view);
// The fields from next_generation on, which every job stores, and those before, which a round's last job stores.
Result<> write_names(WriteBatch& batch, const StoredState& state);
Result<> write_state(WriteBatch& batch, const StoredState& state);
// A value of Table::kSlots.
std::string encode_slot(const SlotStatistic& statistic);
// The key in Table::kMeta that has the next flush erase a generation's chunks or pages.
std::string dead_generation_key(uint64_t generation);
// The generation that this key of Table::kMeta marks for erasure, if any.
std::optional<uint64_t> marked_generation(std::string_view key);
Result<> write_slot_change(WriteBatch& batch, const SlotKey& key, std::optional<std::string_view> stored,
                           SlotStatistic change);
// Sorts rows by their keys in LMDB.
DirtySet::Rows in_stored_order(const DirtySet::Rows& rows, const RowKeys& row_keys);

class FlushJob {
 public:
  struct Merge {
    uint64_t credit_bytes;  // of rows that may become dirty until it ends
    DiskClaim claim;        // for the new file
    std::function<void()> on_progress = [] {};
  };

  FlushJob(Store& store, const RowKeys& row_keys, uint64_t batch_pages)
      : pace(PacedWork::urgent(store.pacer())), store_(store), row_keys_(row_keys), batch_pages_(batch_pages) {}
  // Before run(). Copied pages take disk space until a later transaction can reuse the old ones.
  void limit_batches(uint64_t max_bytes) { batch_pages_ = std::min(batch_pages_, max_bytes / 4096); }

  // Filled by Flusher before run().
  size_t first_bucket = 0;
  std::vector<DirtySet::Bucket> buckets;   // from the first on, without a gap
  std::vector<CollectionJob> collections;  // ascending by bucket
  std::array<bool, kDatabases> cleared{};  // erased before anything is written
  uint64_t bytes = 0;                      // of the rows, in memory
  uint64_t page_bytes = 0;                 // the part of them that is pages of collections
  StoredState state;                       // up to `position` as of the round's beginning, the rest as of the job's
  bool last = false;                       // of its round: the state holds when this job has ended
  bool frees_memory = false;               // LMDB's, afterwards
  // Optional. Runs on the flush thread before anything is written, to sync files that must not be older than LMDB.
  std::function<void()> prepare;
  PacedWork pace;              // once it is cancelled, the job fails with kInvalid unless it is nearly done
  std::optional<Merge> merge;  // only without clears()

  bool clears() const { return std::ranges::contains(cleared, true); }
  // From 0 to 1. In place, it counts only the pages of collections. Any thread.
  double progress() const { return progress_.load(std::memory_order_relaxed); }

  // The rows of a bucket; nullptr: it is not this job's. Flusher::finish() sets the rows that it has finished to null.
  const DirtySet::Bucket* bucket(size_t index) const {
    return index - first_bucket < buckets.size() ? &buckets[index - first_bucket] : nullptr;
  }

  // On the flush thread. On an error LMDB holds what the transactions before it wrote.
  Result<> run();
  // Instead of run(): the job fails without writing anything.
  void cancel() {
    result_ = Error{ErrorCode::kIo, "the flush was cancelled"};
    done_.store(true, std::memory_order_release);
  }
  // Any thread.
  bool done() const { return done_.load(std::memory_order_acquire); }
  // Once done.
  const Result<>& result() const { return result_; }
  uint64_t rows_written() const { return rows_written_; }

 private:
  void write_in_place();
  void write_merged();
  Result<> write_all();
  Result<> begin();
  // Commits and begins anew; when the transaction has grown large.
  Result<> next_batch();
  Result<> next_batch_if_full();
  Result<> commit();
  Result<> mark_unnamed();
  Result<> name_generation(uint64_t generation);
  Result<> clear_database(Database database);
  Result<> write_bucket(size_t index);
  Result<> write_chunks(const DirtySet::Rows& rows);
  Result<> put_chunk(const TableRow& row);
  bool may_write_ahead(std::span<TableRow* const> chunks);
  Result<> write_ahead(std::span<TableRow* const> chunks);
  Result<> erase_orphans();
  Result<> write_pages(const CollectionJob& collection);
  Result<> forget_pages(const CollectionJob& collection);
  void count_page();
  void prefetch(Table table, std::span<const std::string> keys);
  void prefetch_pages();
  void prefetch_keys(size_t bucket, std::span<TableRow* const> rest);
  Result<> write_key(const TableRow& row);
  Result<> put_payload(Table table, const RowKey& key, std::string_view id, std::string_view payload);
  // Chunks and pages that no key row names any more.
  Result<> forget_generation(const RowStanding& standing);
  enum class Together : bool { kNo, kYes };
  Result<> erase_elements(uint64_t generation, uint64_t from_page, Together together);
  Result<> erase_marked(std::string_view mark);
  Result<> count(uint64_t sort_key, const RowStanding& before, const RowStanding& after);
  Result<> update_expiry(std::string_view row_key, const RowStanding& before, const RowStanding& after);
  Result<> add_expiry(const RowKey& entry, std::string_view row_key);
  Result<> append_expiries();
  Result<> write_slot();

  Store& store_;
  const RowKeys& row_keys_;
  uint64_t batch_pages_;
  LogDictionary logs_;
  std::unique_ptr<WriteBatch> batch_;
  uint64_t batch_cost_ = 0;  // its limit
  int64_t waited_before_batch_ns_ = 0;
  bool batch_was_paced_ = false;
  // The slot that is being written and how it changes.
  static constexpr uint64_t kNoSlot = ~uint64_t{0};
  uint64_t slot_prefix_ = kNoSlot;  // sort key >> 40
  SlotStatistic slot_change_;
  absl::flat_hash_map<uint64_t, CollectionJob*> by_generation_;  // all collections
  // Of the bucket that is being written: its collections, and of those the ones that key rows of this batch name.
  size_t first_collection_ = 0;
  size_t next_collection_ = 0;
  size_t prefetched_collections_ = 0;
  uint64_t pages_ = 0;  // to write or erase
  uint64_t done_pages_ = 0;
  absl::flat_hash_set<CollectionJob*> naming_;
  // Expiry entries above the table's last key wait for the end of the transaction. In order they fill whole pages.
  std::optional<std::string> last_expiry_;
  std::vector<std::string> later_expiries_;
  uint64_t later_expiry_bytes_ = 0;
  std::string encoded_;
  uint64_t rows_written_ = 0;
  size_t prefetched_rows_ = 0;  // that are not written yet
  Result<> result_;
  std::atomic<double> progress_{0};
  std::atomic<bool> done_{false};
};

}  // namespace capstan::lmdb_store
