// Fits a shard's flushes to the disk: it chooses between a merge and a job in place, and bounds the unflushed rows by
// the time that a replay would need to read them, and by the space that their flush may need. Belongs to the shard's
// worker.
#pragma once

#include <optional>

#include "server/shard/shard_state.h"

namespace capstan {

class FlushPlanner {
 public:
  struct Plan {
    uint64_t bytes = lmdb_store::Flusher::kWhole;  // of rows, at most
    std::optional<lmdb_store::FlushJob::Merge> merge = {};
  };

  FlushPlanner(ShardState& shard, uint64_t shards_on_disk);

  // Between jobs. If the flush may take several, a first one in place can measure the disk.
  Plan plan(bool is_one_job);
  // The job's rows are clean, or dirty again.
  void note_end(const lmdb_store::FlushJob& job);

  // The last plan would have been a merge, if no compaction were running.
  bool is_hindered_by_compaction() const { return hindered_; }

  // The dirty rows, as a share of the number at which a flush should start.
  double row_load() const;
  // Writes wait at this many, so that a replay is short and a flush fits on the disk.
  uint64_t max_rows() const;
  // How many rows may become dirty during a merge, so that a replay after a crash stays short.
  uint64_t merge_credit_rows() const;
  // The disk space that a flush of all dirty rows may need at most.
  uint64_t flush_growth_bytes() const;

 private:
  std::optional<lmdb_store::FlushJob::Merge> claim_merge(uint64_t used_bytes);
  uint64_t merge_credit_bytes() const;
  void update_row_limit();
  uint64_t max_rows_for_replay() const;
  uint64_t max_rows_for_disk() const;

  ShardState& shard_;
  const uint64_t shards_on_disk_;
  uint64_t row_limit_ = 0;
  uint64_t most_rows_ = UINT64_MAX;
  int64_t next_merge_ms_ = 0;
  bool hindered_ = false;
};

}  // namespace capstan
