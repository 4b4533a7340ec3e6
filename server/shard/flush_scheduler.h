// Decides when a shard's changed rows are written to its store, and releases the journal behind them. A flush is a
// round of jobs on the flush thread, or one merge on a thread of its own. It starts when dirty rows or the journal
// reach their limit, when changes get old, when the shard is idle, or on request. It gives way to clients on the disk
// as long as it keeps up with their writes. Belongs to the shard's worker.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "lmdb-store/keyspace/flush_thread.h"
#include "server/feed/change_feed.h"
#include "server/shard/background_task.h"
#include "server/shard/flush_planner.h"
#include "server/shard/shard_state.h"

namespace capstan {

class FlushScheduler {
 public:
  struct Limits {
    uint64_t journal_bytes;  // unreleased
    uint64_t job_bytes;      // of rows
    uint64_t shards = 1;     // that share the journal
    uint64_t shards_on_disk = 1;
  };

  // The references outlive the scheduler.
  FlushScheduler(ShardState& shard, backup::ChangeFeed& feed, Platform& platform, lmdb_store::FlushThread& thread,
                 lmdb_store::Completions& completions, Limits limits);
  // Precondition: the flush thread has no job of this shard.
  ~FlushScheduler();

  // Once per loop iteration, with the time of the shard's clock. Returns true if there is more to do soon.
  bool turn(int64_t now_ms);
  FlushPhase phase() const;
  bool idle() const { return job_ == nullptr; }
  // Calls `done` when the store has all records so far, or when the flush has failed.
  void checkpoint(std::function<void(Result<>)> done);
  // The store can cover the journal up to this position.
  lmdb_store::Position flushable_position() const {
    return shard_.member ? shard_.member->flushable_position() : shard_.journal->end();
  }

  // --- these block the worker
  // Interrupts a long job, whose rows become dirty again.
  void end_job();
  // Precondition: no job is under way, and the shard's entries below `position` are applied.
  // Fails with kInvalid if it is still running at the deadline, a time of monotonic_ms().
  Result<> flush_now(lmdb_store::Position position, bool even_if_clean = false, int64_t deadline_ms = INT64_MAX);
  // Flushes with the given state of the group. Returns false if that is not possible now.
  bool store_group(const StoredGroup& stored);

 private:
  struct Waiter {
    lmdb_store::Position position;
    std::function<void(Result<>)> done;
  };

  // The worker sets them, and the running job reads them.
  struct JobSignals {
    std::atomic<bool> is_cancelled{false};
    std::atomic<double> due_progress{0};  // of a merge
  };

  // While paused, no flush starts, and a merge is abandoned.
  bool is_paused() const { return pauses_flushes(shard_.rewrite); }
  bool is_merging() const { return job_ && job_->merge; }
  bool lacks_space_for(uint64_t row_bytes) const { return row_bytes / 2 > shard_.journal->space().dirty_bytes; }
  bool has_old_changes(int64_t now_ms) const;
  double journal_lag() const;
  bool update_credit();
  Result<> run_now(lmdb_store::FlushJob& job);
  void note_end(const lmdb_store::FlushJob& job);
  void steer_job();
  void steer_merge(bool is_awaited);
  void set_urgent(bool urgent);
  void notice_time(int64_t now_ms);
  bool wants_flush(int64_t now_ms) const;
  uint64_t journal_limit() const;
  uint64_t job_bytes() const;
  bool frees_memory(int64_t now_ms) const;
  void start_flush(int64_t now_ms);
  std::shared_ptr<lmdb_store::FlushJob> begin_flush(lmdb_store::Position position, uint64_t bytes);
  std::shared_ptr<lmdb_store::FlushJob> take_rows(lmdb_store::Position position, uint64_t bytes);
  void submit_flush();
  bool continue_flush(int64_t now_ms);
  void end_flush(int64_t now_ms);
  void log_missing_space() const;
  void end_waiting(const Result<>& result);

  ShardState& shard_;
  backup::ChangeFeed& feed_;
  lmdb_store::FlushThread& thread_;
  lmdb_store::Completions& completions_;
  const Limits limits_;
  FlushPlanner planner_;
  JobSignals signals_;
  std::shared_ptr<lmdb_store::FlushJob> job_;  // until its rows are marked clean
  lmdb_store::Position job_position_ = 0;      // of the journal: its rows contain no entries from there on
  bool sync_requested_ = false;                // of the journal, up to job_position_
  bool submitted_ = false;                     // after that sync
  bool in_round_ = false;
  bool urgent_ = false;
  int64_t clean_ms_ = INT64_MAX;  // when nothing was left to flush, or a round ended
  int64_t last_write_ms_ = 0;
  uint64_t applied_seen_ = 0;  // STRONG records, as of the last loop iteration
  int64_t retry_flush_ms_ = 0;
  std::vector<Waiter> waiters_;
  BackgroundTask merge_task_;
};

}  // namespace capstan
