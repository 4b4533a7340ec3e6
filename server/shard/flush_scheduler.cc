#include "server/shard/flush_scheduler.h"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "lmdb-store/io/fault_guard.h"
#include "server/process/memory_use.h"

namespace capstan {

namespace {

constexpr int64_t kIdleFlush_ms = 10'000;
constexpr int64_t kRetryFlush_ms = 1'000;
constexpr double kFlushFrom = 0.5;   // of journal-limit; under steady writes, one round then follows the other
constexpr double kLagMargin = 0.25;  // of a limit, by which a flush may lag before it is urgent

// All shards share the flush thread, so one shard's urgency is that of every job there.
std::atomic<int> urgent_shards_in_process{0};
std::atomic<unsigned> merges_in_process{0};

double ratio_of(uint64_t part, uint64_t whole) { return static_cast<double>(part) / static_cast<double>(whole); }

// A full disk may get space again, and a damaged file is salvaged. What was not flushed stays in memory and in the
// journal. Any other failure leaves it unknown what the disk holds.
void stop_unless_temporary(const Error& error) {
  if (error.code == ErrorCode::kFull || error.code == ErrorCode::kCorrupt) return;
  lmdb_store::stop_for_storage_failure("flush failed: " + error.message);
}

}  // namespace

FlushScheduler::FlushScheduler(ShardState& shard, backup::ChangeFeed& feed, Platform& platform,
                               lmdb_store::FlushThread& thread, lmdb_store::Completions& completions, Limits limits)
    : shard_(shard),
      feed_(feed),
      thread_(thread),
      completions_(completions),
      limits_(limits),
      planner_(shard, limits.shards_on_disk),
      merge_task_(platform, completions, merges_in_process) {}

FlushScheduler::~FlushScheduler() {
  set_urgent(false);
  signals_.is_cancelled = true;
  if (job_ && !submitted_) job_->cancel();
}

bool FlushScheduler::turn(int64_t now_ms) {
  notice_time(now_ms);
  const bool starts = !job_ && wants_flush(now_ms);
  if (starts) start_flush(now_ms);
  const bool more = starts || (job_ && continue_flush(now_ms));
  return update_credit() || more;
}

FlushPhase FlushScheduler::phase() const {
  if (!job_) return shard_.keyspace->flusher().progress() == 0 ? FlushPhase::kIdle : FlushPhase::kBetweenJobs;
  if (job_->merge) return FlushPhase::kMerge;
  return planner_.is_hindered_by_compaction() ? FlushPhase::kInsteadOfMerge : FlushPhase::kInPlace;
}

// The disk's space and speed limit the unflushed rows only while flushes can reduce them.
bool FlushScheduler::update_credit() {
  lmdb_store::WriteCredit& credit = shard_.keyspace->credit();
  if (shard_.stats.last_flush_failed || is_paused()) {
    credit.set_limits({.flushes_fail = shard_.stats.last_flush_failed});
  } else {
    credit.set_limits({2 * std::min(shard_.journal->space().dirty_bytes, UINT64_MAX / 2), planner_.max_rows()});
  }
  const bool is_long_job = job_ && !job_->merge && job_->page_bytes > shard_.keyspace->memory().dirty_limit() / 2;
  credit.set_job_progress(is_long_job ? job_->progress() : 1);
  const double progress = is_merging()         ? job_->progress()
                          : job_ && job_->last ? 1
                                               : shard_.keyspace->flusher().progress();
  return credit.update(progress, monotonic_ms());
}

void FlushScheduler::notice_time(int64_t now_ms) {
  // Its own writes, and as a follower its leader's.
  const uint64_t applied = shard_.keyspace->meta().applied()[shard_.log];
  if (std::exchange(applied_seen_, applied) != applied) last_write_ms_ = now_ms;
  clean_ms_ = shard_.keyspace->flusher().needs_flush() ? std::min(clean_ms_, now_ms) : now_ms;
  // The system's clock may have been set back.
  last_write_ms_ = std::min(last_write_ms_, now_ms);
  retry_flush_ms_ = std::min(retry_flush_ms_, now_ms + kRetryFlush_ms);
}

bool FlushScheduler::wants_flush(int64_t now_ms) const {
  if (is_paused() || now_ms < retry_flush_ms_) return false;
  if (shard_.flush_soon || shard_.keyspace->credit().is_low()) return true;
  if (shard_.keyspace->applier().has_deferred()) return false;
  const lmdb_store::DiskShare& space = shard_.journal->space();
  if (shard_.keyspace->flusher().needs_flush()) {
    if (!waiters_.empty() || now_ms - last_write_ms_ >= kIdleFlush_ms) return true;
    if (has_old_changes(now_ms) || planner_.row_load() >= 1) return true;
    if (shard_.member && shard_.member->rebuilds().awaits_flush()) return true;
    const lmdb_store::CacheBudget& memory = shard_.keyspace->memory();
    if (memory.dirty_bytes() >= std::min(memory.dirty_limit(), space.dirty_bytes)) return true;
    if (space.in_reserve && now_ms - shard_.stats.last_flush_ms >= kRetryFlush_ms) return true;  // deletions free pages
  } else if (!shard_.journal->kept_for(shard_.id)) {
    // Else entries that the state on disk does not cover yet (terms, where a rebuilt log begins) keep the journal that
    // other shards go on writing.
    return false;
  }
  return journal_lag() >= 0;
}

// Only a flush frees the space of deleted data. The age grows with the data, so that a light load rewrites little.
bool FlushScheduler::has_old_changes(int64_t now_ms) const {
  constexpr uint64_t kBytesPerMs = 1 << 10;
  constexpr uint64_t kMinAgeMs = 60'000;
  constexpr uint64_t kMaxAgeMs = 3'600'000;
  const uint64_t bytes = shard_.store->size_bytes() + shard_.keyspace->memory().dirty_bytes();
  return static_cast<uint64_t>(now_ms - clean_ms_) >= std::clamp(bytes / kBytesPerMs, kMinAgeMs, kMaxAgeMs);
}

// A round's jobs are spread so that it ends when the journal reaches its limit. Returns the share of that limit by
// which the next job is overdue. Entries that the group has not agreed on do not count, because they must stay.
double FlushScheduler::journal_lag() const {
  const lmdb_store::Position flushed = shard_.keyspace->meta().flushed_position();
  const lmdb_store::Position flushable = flushable_position();
  if (flushable <= flushed) return -1;
  const uint64_t releasable = shard_.journal->bytes_since(flushed) - shard_.journal->bytes_since(flushable);
  return ratio_of(releasable, journal_limit()) - kFlushFrom - (1 - kFlushFrom) * shard_.keyspace->flusher().progress();
}

// Makes the job urgent before writes would have to wait for it.
void FlushScheduler::steer_job() {
  const lmdb_store::DiskShare& space = shard_.journal->space();
  const bool is_awaited = shard_.member && shard_.member->rebuilds().awaits_flush();
  if (job_->merge) return steer_merge(is_awaited);
  set_urgent(is_awaited || signals_.is_cancelled || is_paused() || space.in_reserve || journal_lag() > kLagMargin ||
             shard_.keyspace->credit().is_low());
}

void FlushScheduler::steer_merge(bool is_awaited) {
  const uint64_t dirty_bytes = shard_.keyspace->memory().dirty_bytes();
  const lmdb_store::WriteCredit& credit = shard_.keyspace->credit();
  const double journal_used = 1 + journal_lag() / (1 - kFlushFrom);  // the merge has taken the whole round
  signals_.due_progress = is_awaited ? 1 : std::max(credit.round_used() * (1 + kLagMargin), journal_used);
  // A flush in place frees memory as it goes.
  if (credit.is_round_exhausted() || is_paused() || shard_.journal->space().in_reserve || lacks_space_for(dirty_bytes))
    signals_.is_cancelled = true;
}

void FlushScheduler::set_urgent(bool urgent) {
  if (std::exchange(urgent_, urgent) != urgent) urgent_shards_in_process += urgent ? 1 : -1;
}

// A new segment is filled with zeros first, and a released one is reused as it is. So where the data are much smaller
// than the journal, an early flush saves more than it costs.
uint64_t FlushScheduler::journal_limit() const {
  constexpr uint64_t kLeastBytes = 256 << 20;
  constexpr uint64_t kTimesTheData = 8;
  const uint64_t data_bytes = shard_.store->size_bytes() + shard_.keyspace->memory().dirty_bytes();
  return std::min({limits_.journal_bytes, shard_.journal->space().journal_bytes,
                   std::max(kLeastBytes, kTimesTheData * limits_.shards * data_bytes)});
}

// Writes wait for a whole job when flushes cannot keep up. Small jobs keep that wait short.
uint64_t FlushScheduler::job_bytes() const {
  constexpr uint64_t kJobsPerLimit = 32;
  constexpr uint64_t kMinJobBytes = 64 << 10;
  const lmdb_store::CacheBudget& memory = shard_.keyspace->memory();
  if (memory.dirty_bytes() < memory.dirty_limit()) return limits_.job_bytes;
  return std::min(limits_.job_bytes, std::max(memory.dirty_limit() / kJobsPerLimit, kMinJobBytes));
}

// LMDB keeps the memory of a job for the next one, and frees it only when its file is reopened. That delays the readers
// of a large file, which therefore waits until the shard is idle.
bool FlushScheduler::frees_memory(int64_t now_ms) const {
  constexpr uint64_t kSmallFileBytes = uint64_t{512} << 20;
  if (now_ms - last_write_ms_ >= kIdleFlush_ms) return job_->last;
  if (shard_.keyspace->rows().store().size_bytes() > kSmallFileBytes) return false;
  return waiters_.empty() ? now_ms - shard_.stats.last_flush_ms >= kIdleFlush_ms : job_->last;
}

void FlushScheduler::start_flush(int64_t now_ms) {
  job_position_ = shard_.journal->end();
  shard_.keyspace->applier().finish_all();
  FlushPlanner::Plan plan = planner_.plan(false);
  job_ = begin_flush(flushable_position(), plan.merge ? plan.bytes : std::min(plan.bytes, job_bytes()));
  job_->merge = std::move(plan.merge);
  if (job_->merge) job_->merge->on_progress = [this] { completions_.wake(); };  // writes may wait for more credit
  if (!std::exchange(in_round_, true) || job_->merge) {
    // The journal holds the entries of two rounds at most.
    const uint64_t entry_bytes =
        std::max(limits_.journal_bytes / limits_.shards / 2 * 3, shard_.keyspace->memory().dirty_limit());
    shard_.keyspace->credit().begin_round(
        {entry_bytes, job_->merge ? job_->merge->credit_bytes : 0, planner_.merge_credit_rows()});
  }
  signals_.is_cancelled = false;
  job_->pace.is_cancelled = [this] { return signals_.is_cancelled.load(); };
  job_->pace.is_urgent = [this, job = job_.get()] {
    return job->merge ? job->progress() < signals_.due_progress : urgent_shards_in_process > 0;
  };
  job_->frees_memory = frees_memory(now_ms);
  submitted_ = sync_requested_ = false;
}

std::shared_ptr<lmdb_store::FlushJob> FlushScheduler::begin_flush(lmdb_store::Position position, uint64_t bytes) {
  if (shard_.member) shard_.keyspace->meta().set_group_state(shard_.member->stored_state());
  return take_rows(position, bytes);
}

// A replay cannot derive the changes of records that the stored rows already contain, so the feed is synced first.
std::shared_ptr<lmdb_store::FlushJob> FlushScheduler::take_rows(lmdb_store::Position position, uint64_t bytes) {
  shard_.keyspace->applier().finish_all();
  std::shared_ptr<lmdb_store::FlushJob> job = shard_.keyspace->flusher().begin(position, bytes);
  if (shard_.journal != nullptr) job->limit_batches(shard_.journal->space().dirty_bytes);
  job->prepare = feed_.checkpoint();
  return job;
}

void FlushScheduler::submit_flush() {
  constexpr uint64_t kMinPurgedJobBytes = 1 << 20;
  submitted_ = true;
  if (job_->merge) {
    merge_task_.start(true, [job = job_](const auto&) { return job->run(); });
    return;
  }
  const auto run = [job = job_, purges = job_->frees_memory && job_->bytes >= kMinPurgedJobBytes] {
    (void)job->run();  // the job keeps its result for end_flush()
    // The allocator would keep the job's memory for seconds, and without its background threads until the next job.
    if (purges) purge_memory();
  };
  thread_.submit(run, completions_, [] {});
}

// The state on disk never covers a record that the journal may lose: first the journal is synced. Its end wakes the
// worker, as that of the job does.
bool FlushScheduler::continue_flush(int64_t now_ms) {
  steer_job();
  if (!submitted_) {
    if (shard_.journal->synced() >= job_position_) {
      submit_flush();
    } else if (shard_.journal->written() < job_position_) {
      return true;  // the next turn writes it
    } else if (!std::exchange(sync_requested_, true)) {
      shard_.journal->request_sync();
    }
    return false;
  }
  if (!job_->done()) return false;
  // A scan may have finished a failed one.
  if (shard_.keyspace->flusher().flushing() && shard_.keyspace->flusher().finish()) return true;
  end_flush(now_ms);
  return true;
}

void FlushScheduler::end_flush(int64_t now_ms) {
  const auto ended = std::exchange(job_, nullptr);
  const Result<>& result = ended->result();
  merge_task_.stop();
  set_urgent(false);
  note_end(*ended);
  // A failed merge has left the file as it was, so a flush in place can follow.
  if (!result && (ended->merge || result.error().code == ErrorCode::kInvalid)) return;
  const bool had_failed = std::exchange(shard_.stats.last_flush_failed, !result.ok());
  if (!result) {
    stop_unless_temporary(result.error());
    spdlog::error("shard {}: a flush failed and will be retried: {}", shard_.id, result.error().message);
    if (result.error().code == ErrorCode::kFull && !had_failed) log_missing_space();
    retry_flush_ms_ = now_ms + kRetryFlush_ms;
    shard_.journal->drop_spares();
  } else {
    shard_.stats.figures["lmdb_flushed_rows"] += ended->rows_written();
    if (!ended->last) return;
    ++shard_.stats.figures["lmdb_flushes"];
    shard_.stats.last_flush_ms = clean_ms_ = now_ms;
    shard_.flush_soon = false;
    shard_.release_journal();
  }
  end_waiting(result);
}

void FlushScheduler::log_missing_space() const {
  const uint64_t bytes = planner_.flush_growth_bytes() + shard_.journal->space().reserve_bytes;
  spdlog::error("shard {}: if deleting keys is refused too, add {} MiB of disk space", shard_.id, (bytes >> 20) + 1);
}

// The journal's positions are the worker's, so entries of other shards may lie below a waiter's.
void FlushScheduler::end_waiting(const Result<>& result) {
  for (Waiter& waiter : std::exchange(waiters_, {})) {
    if (result.ok() && waiter.position > shard_.keyspace->meta().flushed_position() &&
        shard_.keyspace->flusher().needs_flush()) {
      waiters_.push_back(std::move(waiter));
    } else {
      waiter.done(result);  // may ask for another checkpoint
    }
  }
}

void FlushScheduler::checkpoint(std::function<void(Result<>)> done) {
  if (!shard_.keyspace->flusher().needs_flush() && !job_) return done({});
  waiters_.push_back({shard_.journal->end(), std::move(done)});
}

Result<> FlushScheduler::run_now(lmdb_store::FlushJob& job) {
  (void)job.run();
  while (shard_.keyspace->flusher().finish()) {
  }
  note_end(job);
  return job.result();
}

void FlushScheduler::note_end(const lmdb_store::FlushJob& job) {
  planner_.note_end(job);
  if (shard_.journal != nullptr) shard_.journal->outdate_space();
  in_round_ = job.result() && !job.last;
  if (!in_round_) shard_.keyspace->credit().end_round();
}

Result<> FlushScheduler::flush_now(lmdb_store::Position position, bool even_if_clean, int64_t deadline_ms) {
  if (!even_if_clean && !shard_.keyspace->flusher().needs_flush()) return {};
  const auto flush = [&](std::optional<lmdb_store::FlushJob::Merge> merge) -> Result<> {
    if (monotonic_ms() >= deadline_ms) return Error{ErrorCode::kInvalid, "no time is left for the flush"};
    const auto job = begin_flush(position, lmdb_store::Flusher::kWhole);
    job->merge = std::move(merge);
    job->pace.is_cancelled = [deadline_ms] { return monotonic_ms() >= deadline_ms; };
    return run_now(*job);
  };
  shard_.keyspace->applier().finish_all();
  FlushPlanner::Plan plan = planner_.plan(true);
  const bool merges = plan.merge.has_value();
  Result<> result = flush(std::move(plan.merge));
  if (!result && merges) result = flush(std::nullopt);
  // A replay flushes only to bound its memory, and does so again with its next record.
  const bool salvaged = !result && result.error().code == ErrorCode::kCorrupt && shard_.journal == nullptr &&
                        shard_.keyspace->salvager().salvage_now();
  return salvaged ? Result<>() : result;
}

void FlushScheduler::end_job() {
  signals_.is_cancelled = true;
  for (; job_; thread_.yield()) {
    merge_task_.stop();
    continue_flush(wall_ms());
  }
}

bool FlushScheduler::store_group(const StoredGroup& stored) {
  if (job_ || is_paused()) return false;
  shard_.keyspace->meta().set_group_state(stored.encode());
  if (!shard_.keyspace->flusher().needs_flush()) return true;
  // Not by flush_now(), which would store the state as the group has it now.
  const auto whole = take_rows(flushable_position(), lmdb_store::Flusher::kWhole);
  const Result<> flushed = run_now(*whole);
  if (!flushed) stop_unless_temporary(flushed.error());
  return flushed.ok();
}

}  // namespace capstan
