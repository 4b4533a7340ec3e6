// Schedules the background work on a shard's data file (docs/storage.md): the preload after a start, scrubs, the
// salvage of a damaged file, and compactions, which also migrate format 2. A simulated store gets none of it. Belongs
// to the shard's worker.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "lmdb-store/backend/lmdb_rewrite.h"
#include "lmdb-store/backend/page_loader.h"
#include "server/shard/background_task.h"
#include "server/shard/flush_scheduler.h"
#include "server/shard/loss_decisions.h"
#include "server/shard/waste_gauge.h"

namespace capstan {

class StoreMaintenance {
 public:
  using Done = std::function<void(Result<>)>;

  // The references outlive it.
  StoreMaintenance(ShardState& shard, FlushScheduler& flushes, const lmdb_store::Completions& completions);
  ~StoreMaintenance();

  // A rate of 0 turns background scrubs off.
  void configure_scrubs(uint64_t bytes_per_second, int64_t interval_ms) {
    scrub_rate_ = bytes_per_second;
    scrub_interval_ms_ = interval_ms;
  }
  // For a single node before its first write: makes release 0.3 refuse the file, because it would ignore JSON edits in
  // the journal. A cluster's stored protocol version does that there.
  Result<> prevent_downgrade();
  // Once per loop iteration, before the flush scheduler's turn. The version tells which file formats are allowed.
  void turn(int64_t now_ms, ProtocolVersion version) {
    if (now_ms != last_turn_ms_ || awaited_) advance(now_ms, version);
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
  // What the keys take in the data file, without its free pages and with an estimate for unflushed changes. Hidden keys
  // are left out, and taken to be of average size.
  uint64_t estimate_key_bytes() const;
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

  void decide(LossDecisions::Kind kind, Done done);
  void advance(int64_t now_ms, ProtocolVersion version);
  void start_preload();
  bool is_scrub_due(int64_t now_ms) const;
  void advance_scrub(int64_t now_ms);
  Result<> run_scrub(bool throttled, const std::atomic<bool>& cancelled);
  void reclaim_after_clear(int64_t now_ms);
  void flush_after_deletions(int64_t now_ms);
  void check_pages(int64_t now_ms);
  bool should_tidy(int64_t now_ms) const;
  uint64_t used_bytes() const {
    return shard_.stats.file_bytes - std::min(shard_.stats.file_bytes, shard_.stats.reusable_bytes);
  }
  uint64_t estimate_compacted_bytes() const;
  bool has_room_to_tidy() const;
  lmdb_store::RewriteSpace space_for_compaction() const;
  void note_new_file(int64_t now_ms);
  void start_salvage(int64_t now_ms);
  void start_compaction(int64_t now_ms, bool may_migrate);
  void end_rewrite(Result<> result, int64_t now_ms);
  void update_stats();
  void measure_file();

  ShardState& shard_;
  FlushScheduler& flushes_;
  lmdb_store::LmdbEnvironment* const environment_;  // nullptr: simulated
  int64_t last_turn_ms_ = 0;
  bool awaited_ = false;  // a client waits
  LossDecisions decisions_;

  // In the file's pages of keys, as of that Flusher::store_version().
  std::optional<uint64_t> measured_version_;
  uint64_t stored_keys_ = 0;
  uint64_t stored_bytes_ = 0;

  std::atomic<uint64_t> scrub_rate_{0};
  std::atomic<uint64_t> scrubbed_bytes_{0};
  int64_t scrub_interval_ms_ = 0;
  std::optional<int64_t> scrubbed_at_ms_;
  Requests scrubs_;

  uint64_t clears_seen_ = 0;
  std::optional<int64_t> reclaim_at_ms_;
  bool mostly_free_ = false;  // the file, after a clear
  bool needs_new_file_ = false;
  WasteGauge waste_;
  bool is_untidy_ = false;
  uint64_t sampled_spare_bytes_ = 0;
  lmdb_store::PageSample sample_;  // written by sample_task_
  std::optional<uint64_t> sampled_version_;
  uint64_t merges_seen_ = 0;
  int64_t next_deletion_check_ms_ = 0;
  int64_t next_sample_ms_ = 0;
  int64_t next_tidy_ms_ = 0;
  int64_t next_salvage_ms_ = 0;
  int64_t next_compaction_ms_ = 0;
  Requests compactions_;
  unsigned open_compactions_ = 0;
  bool awaits_turn_ = false;
  std::unique_ptr<lmdb_store::Salvage> salvage_;  // set while rewrite_task_ runs it

  const int64_t opened_ms_;
  BackgroundTask preload_task_;
  BackgroundTask sample_task_;
  BackgroundTask scrub_task_;
  BackgroundTask rewrite_task_;
};

}  // namespace capstan
