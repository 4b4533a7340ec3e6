// Measures a shard's data file, and estimates how small a compaction would make it. Free pages are only a part of that,
// because LMDB keeps a page until it is three quarters empty. Belongs to the shard's worker.
#pragma once

#include <algorithm>
#include <optional>

#include "server/shard/background_task.h"
#include "server/shard/shard_state.h"

namespace capstan {

class FileGauge {
 public:
  // The references outlive it. Times are those of monotonic_ms().
  FileGauge(ShardState& shard, Platform& platform, const lmdb_store::Completions& completions, int64_t now_ms);

  // Updates the shard's sizes if the file has changed, and no flush job is under way.
  void measure();
  // Looks at a sample of the pages now and then, in the background.
  void sample(int64_t now_ms);
  // The next sample is due within seconds. After a start, only a sample shows how empty the pages are.
  void sample_soon() { next_sample_ms_ = std::min(next_sample_ms_, earliest_sample_ms_); }
  void note_new_file(int64_t now_ms);
  void stop() { sample_task_.stop(); }

  // In the pages of keys, elements and the expiry index.
  uint64_t stored_bytes() const { return stored_bytes_; }
  // These two are of the last measurement. Until a new file has been measured, they are its size.
  uint64_t used_bytes() const { return shard_.stats.used_bytes(); }
  uint64_t compacted_bytes() const;
  // The pages are out of order, or half empty.
  bool is_untidy() const { return is_untidy_; }
  // What the keys take in the data file, without its free pages and with an estimate for unflushed changes. Hidden keys
  // are left out, and taken to be of average size.
  uint64_t estimate_key_bytes() const;

 private:
  struct KeyPages {
    uint64_t keys = 0;
    uint64_t bytes = 0;  // in the pages that keys share
  };

  void judge_sample();

  ShardState& shard_;
  std::optional<uint64_t> measured_version_;  // of Flusher::store_version()
  uint64_t stored_keys_ = 0;
  uint64_t stored_bytes_ = 0;
  KeyPages fullest_;  // in this file; it tells the size of a key
  uint64_t live_bytes_ = 0;

  bool is_untidy_ = false;
  uint64_t sampled_spare_bytes_ = 0;
  lmdb_store::PageSample sample_;  // written by sample_task_
  std::optional<uint64_t> sampled_version_;
  int64_t next_sample_ms_;
  int64_t earliest_sample_ms_ = 0;
  BackgroundTask sample_task_;
};

}  // namespace capstan
