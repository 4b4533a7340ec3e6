// The worker's side of a flush: it divides a round into jobs, and marks their rows clean afterwards. flush.h describes
// rounds and jobs.
#pragma once

#include <cstdint>
#include <memory>

#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/expiry_index.h"
#include "lmdb-store/keyspace/flush.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class Flusher {
 public:
  static constexpr uint64_t kWhole = UINT64_MAX;

  Flusher(Metadata& meta, RowCache& rows, CollectionCache& collections, ExpiryIndex& expiry, uint64_t batch_pages)
      : meta_(meta), rows_(rows), collections_(collections), expiry_(expiry), batch_pages_(batch_pages) {}
  Flusher(const Flusher&) = delete;
  Flusher& operator=(const Flusher&) = delete;
  // Precondition: no job is running on the flush thread.
  ~Flusher();

  bool needs_flush() const { return rows_.needs_flush() || meta_.needs_flush(); }
  // Returns a job with the next buckets of dirty rows, of about `bytes`. kWhole starts a round of one job. Without
  // dirty rows, the job writes only the metadata. All of the shard's records below `position` must be applied.
  // The caller syncs the journal up to `position`, runs the job on the flush thread, and then calls finish().
  // Precondition: !flushing().
  std::shared_ptr<FlushJob> begin(Position position, uint64_t bytes);
  // Marks a slice of the job's rows clean, and returns true if more are left. If the job has failed, its rows become
  // dirty again and the next job starts a new round. Precondition: the job is done.
  bool finish();

  // True from begin() until finish() returns false.
  bool flushing() const { return job_ != nullptr; }
  uint64_t flushing_bytes() const { return job_ ? job_->bytes : 0; }
  // The share of the round's rows that jobs have taken; 0 between rounds.
  double progress() const;
  // Changes when a job has finished or the file was replaced. Rows read from LMDB before that may be outdated.
  uint64_t store_version() const { return rows_.store_version(); }

  // Returns the job if it is still running. If not, every changed row is in LMDB or in the dirty set after this call.
  const FlushJob* running_job();
  // Makes the next job start a new round.
  void restart_round() { next_bucket_ = 0; }
  // A salvage has replaced the file.
  void note_store_replaced();
  // Removes the job's unfinished rows from the cache. finish() frees them.
  void forget_job_rows();

 private:
  void take_buckets(FlushJob& job, uint64_t bytes);
  bool finish_rows();

  Metadata& meta_;
  RowCache& rows_;
  CollectionCache& collections_;
  ExpiryIndex& expiry_;
  const uint64_t batch_pages_;
  std::shared_ptr<FlushJob> job_;
  // Where finish() continues in the job.
  size_t finished_bucket_ = 0;
  size_t finished_row_ = 0;
  // The current round.
  StoredState round_state_;
  size_t round_rows_ = 0;   // dirty at its start
  size_t round_taken_ = 0;  // by its jobs so far
  size_t next_bucket_ = 0;  // 0: no round is under way
};

}  // namespace capstan::lmdb_store
