#include "server/shard/flush_planner.h"

#include <algorithm>

#include "base/clock.h"
#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/io/disk_pacer.h"
#include "lmdb-store/keyspace/flush_cost.h"
#include "server/process/log.h"

namespace capstan {

using lmdb_store::DiskPacer;
using lmdb_store::FlushJob;

FlushPlanner::FlushPlanner(ShardState& shard, uint64_t shards_on_disk)
    : shard_(shard), shards_on_disk_(shards_on_disk) {
  update_row_limit();
}

void FlushPlanner::update_row_limit() {
  constexpr double kReplaySeconds = 300;
  row_limit_ = static_cast<uint64_t>(kReplaySeconds * shard_.store->pacer().request_speed()) / shards_on_disk_ + 1;
}

// A file that fits the memory is preloaded, so its replay needs no scattered reads.
double FlushPlanner::row_load() const {
  const lmdb_store::RowCache& rows = shard_.keyspace->rows();
  return rows.file_fits_memory() ? 0 : static_cast<double>(rows.dirty().size()) / static_cast<double>(row_limit_);
}

uint64_t FlushPlanner::max_rows_for_replay() const {
  return shard_.keyspace->rows().file_fits_memory() ? UINT64_MAX : most_rows_;
}

// Splits can at most double the file. A running flush may have as many rows again as are dirty.
uint64_t FlushPlanner::max_rows_for_disk() const {
  constexpr uint64_t kLeastRows = 64;
  const uint64_t bytes = shard_.journal->space().bytes_for_splits(shard_.stats.reusable_bytes);
  if (shard_.stats.used_bytes() <= bytes) return UINT64_MAX;
  return std::max(bytes / 2 / lmdb_store::FlushCost::split_bytes_per_row(*shard_.keyspace), kLeastRows);
}

uint64_t FlushPlanner::max_rows() const { return std::min(max_rows_for_replay(), max_rows_for_disk()); }

uint64_t FlushPlanner::flush_growth_bytes() const {
  return lmdb_store::FlushCost::max_growth(lmdb_store::FlushCost::unflushed_rows(*shard_.keyspace),
                                           shard_.stats.used_bytes());
}

FlushPlanner::Plan FlushPlanner::plan(bool is_one_job) {
  hindered_ = false;
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  lmdb_store::Store& file = *shard_.store;
  if (file.damaged()) return {};
  const auto sizes = file.statistics();
  if (!sizes) return {};
  const auto cost = lmdb_store::FlushCost::estimate(keyspace, *sizes);
  DiskPacer& pacer = file.pacer();
  // A busy processor makes a fast disk look slower, so only a low speed is taken at face value. Clients' reads that
  // queue up confirm it as well as a flush does, which could not measure the disk beside them.
  const int64_t now_ns = monotonic_ns();
  const bool trusts_speed = (is_one_job || pacer.is_speed_recent(now_ns) || pacer.are_reads_queued(now_ns)) &&
                            pacer.speed() < 3 * DiskPacer::kCloudSpeed;
  const uint64_t dirty_bytes = keyspace.memory().dirty_bytes();
  // Where memory limits the writes, a merge must be clearly faster. A continuous flush in place finds twice as many
  // changes on each page, and frees memory as it goes.
  const bool limits_writes = !is_one_job && dirty_bytes >= keyspace.memory().dirty_limit() / 8 * 7;
  const double speed = (trusts_speed ? pacer.speed() : DiskPacer::kMaxSpeed) * (limits_writes ? 4 : 1);
  if (cost.favours_merge(speed) && !keyspace.rows().has_cleared() && (is_one_job || monotonic_ms() >= next_merge_ms_)) {
    if (auto merge = claim_merge(sizes->used_bytes)) return {.merge = std::move(merge)};
  }
  // About a second of work, because writes and other shards may wait for the job.
  const auto job_pages = static_cast<double>(10 * pacer.burst(true, now_ns));
  if (is_one_job || cost.scattered_pages <= job_pages) return {};
  return {.bytes = static_cast<uint64_t>(static_cast<double>(dirty_bytes) * job_pages / cost.scattered_pages) + 1};
}

// The dirty rows count twice, because the journal grows meanwhile.
std::optional<FlushJob::Merge> FlushPlanner::claim_merge(uint64_t used_bytes) {
  using lmdb_store::DiskUse;
  const uint64_t bytes = lmdb_store::space_for_copy(used_bytes) + 2 * shard_.keyspace->memory().dirty_bytes();
  if (shard_.rewrite != Rewrite::kNone) {
    lmdb_store::DiskSpace space = shard_.store->measure_space();
    space.claimed_bytes = 0;  // the compaction would give way
    hindered_ = space.allows(DiskUse::kMerge, bytes);
    return std::nullopt;
  }
  Result<lmdb_store::DiskClaim> claim = shard_.store->claim_space(DiskUse::kMerge, bytes);
  if (!claim) return std::nullopt;
  return FlushJob::Merge{merge_credit_bytes(), std::move(*claim)};
}

// With a credit of more than the limit, the next merge would have too little.
uint64_t FlushPlanner::merge_credit_bytes() const {
  const uint64_t dirty = shard_.keyspace->memory().dirty_bytes();
  const uint64_t limit = shard_.keyspace->memory().dirty_limit();
  return std::clamp(2 * limit - std::min(dirty, 2 * limit), limit / 4, limit) + 1;
}

uint64_t FlushPlanner::merge_credit_rows() const {
  return shard_.keyspace->rows().file_fits_memory() ? UINT64_MAX : row_limit_;
}

void FlushPlanner::note_end(const FlushJob& job) {
  constexpr int64_t kRetryMergeMs = 60'000;
  if (job.merge && job.result()) ++shard_.stats.figures["lmdb_merges"];
  if (job.merge && !job.result()) {
    next_merge_ms_ = monotonic_ms() + kRetryMergeMs;
    log_info("shard " + std::to_string(shard_.id) +
             ": gave up merging into a new file: " + job.result().error().message);
  }
  update_row_limit();
  // Above the bound, writes may still replace half of the rows that the next job takes.
  const uint64_t rows = std::min<uint64_t>(shard_.keyspace->rows().dirty().size(), max_rows_for_replay());
  most_rows_ = job.result() ? std::max(2 * row_limit_, rows - std::min(rows, job.rows_written() / 2)) : UINT64_MAX;
}

}  // namespace capstan
