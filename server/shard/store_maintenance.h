// Schedules the background work on a shard's data file (docs/reference/storage.md): the preload after a start, scrubs,
// the salvage of a damaged file, and compactions. file_planner.h decides on the rewrites. Belongs to the shard's
// worker.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "server/shard/background_task.h"
#include "server/shard/file_gauge.h"
#include "server/shard/flush_scheduler.h"
#include "server/shard/loss_decisions.h"

namespace capstan {

class StoreMaintenance {
 public:
  using Done = std::function<void(Result<>)>;

  // The references outlive it.
  StoreMaintenance(ShardState& shard, FlushScheduler& flushes, Platform& platform,
                   const lmdb_store::Completions& completions);
  ~StoreMaintenance();

  // A rate of 0 turns background scrubs off.
  void configure_scrubs(uint64_t bytes_per_second, int64_t interval_ms) {
    scrub_rate_ = bytes_per_second;
    scrub_interval_ms_ = interval_ms;
  }
  // Once per loop iteration, before the flush scheduler's turn.
  void turn(int64_t now_ms) {
    if (now_ms != last_turn_ms_ || awaited_) advance(now_ms);
  }
  bool is_awaited() const { return awaited_; }
  // Ends all background work, before the shard closes.
  void stop();

  // Verifies the file at full speed, and salvages it if it is damaged.
  void scrub(Done done);
  // Flushes, and rewrites the file without its free pages.
  void compact(Done done);
  // A rewrite follows, one shard at a time.
  void set_needs_new_file(bool needs) { needs_new_file_ = needs; }
  // The bytes that the disk lacks for a rewrite that leaves its reserve alone, also if the new file later grows to
  // `final_bytes`. 0 while one runs.
  uint64_t missing_room_for_rewrite(uint64_t final_bytes = 0) const;
  // From compact() until its answer.
  bool is_compacting() const { return open_compactions_ != 0; }
  // After a split or merge. A large file waits for take_turn(), so that the replicas do not all compact at once.
  void compact_in_turn();
  bool awaits_turn() const { return awaits_turn_; }
  void take_turn();
  // See FileGauge.
  uint64_t estimate_key_bytes() const { return gauge_.estimate_key_bytes(); }
  // The operator's decisions on lost keys (loss_decisions.h). Each is durable when it is answered.
  void accept_losses(Done done) { decide(LossDecisions::Kind::kAcceptLoss, std::move(done)); }
  void keep_copies(Done done) { decide(LossDecisions::Kind::kKeepCopies, std::move(done)); }
  void drop_copies(Done done) { decide(LossDecisions::Kind::kDropCopies, std::move(done)); }
  // The lost ranges that have been given up since the start.
  uint64_t accepted_ranges() const { return decisions_.accepted_ranges(); }

 private:
  // Requests that come while the work runs wait for the next run.
  struct Requests {
    std::vector<Done> waiting;
    std::vector<Done> running;
    void answer(const Result<>& result);
  };

  struct EndedRewrite {
    Rewrite kind = Rewrite::kNone;
    bool has_failed = false;
    int64_t ended_ms = INT64_MIN / 2;
  };

  void decide(LossDecisions::Kind kind, Done done);
  void advance(int64_t now_ms);
  void start_preload();
  bool is_scrub_due(int64_t now_ms) const;
  void advance_scrub(int64_t now_ms);
  Result<> run_scrub(bool throttled, const std::atomic<bool>& cancelled);
  void reclaim_after_clear(int64_t now_ms);
  void flush_after_deletions(int64_t now_ms);
  void note_new_file(int64_t now_ms);
  FileFacts gather_facts(int64_t now_ms) const;
  void advance_rewrite(int64_t now_ms);
  void start_salvage(const FileJob& job);
  void start_compaction(const FileJob& job, const FileFacts& facts, int64_t now_ms);
  void end_rewrite(Result<> result, int64_t now_ms);
  void update_stats();

  ShardState& shard_;
  FlushScheduler& flushes_;
  lmdb_store::Store& store_;
  const int64_t opened_ms_;
  int64_t last_turn_ms_ = 0;
  bool awaited_ = false;  // a client waits
  LossDecisions decisions_;
  FileGauge gauge_;

  std::atomic<uint64_t> scrub_rate_{0};
  std::atomic<uint64_t> scrubbed_bytes_{0};
  int64_t scrub_interval_ms_ = 0;
  std::optional<int64_t> scrubbed_at_ms_;
  Requests scrubs_;

  uint64_t clears_seen_ = 0;
  std::optional<int64_t> reclaim_at_ms_;
  bool was_cleared_ = false;
  bool needs_new_file_ = false;
  uint64_t merges_seen_ = 0;
  int64_t next_deletion_check_ms_ = 0;
  int64_t next_claim_ms_ = 0;
  EndedRewrite last_rewrite_;
  Requests compactions_;
  unsigned open_compactions_ = 0;
  bool awaits_turn_ = false;
  std::unique_ptr<lmdb_store::Salvage> salvage_;  // set while rewrite_task_ runs it

  BackgroundTask preload_task_;
  BackgroundTask scrub_task_;
  BackgroundTask rewrite_task_;
};

}  // namespace capstan
