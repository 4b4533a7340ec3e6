#include "server/shard/store_maintenance.h"

#include <algorithm>
#include <chrono>
#include <thread>

#include "base/clock.h"
#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/keyspace/salvage.h"
#include "lmdb-store/keyspace/scrubber.h"
#include "server/process/log.h"

namespace capstan {
namespace {

std::atomic<unsigned> preloads_in_process{0};
std::atomic<unsigned> scrubs_in_process{0};
std::atomic<unsigned> rewrites_in_process{0};

constexpr uint64_t kWorthReclaimingBytes = 1 << 20;

}  // namespace

void StoreMaintenance::Requests::answer(const Result<>& result) {
  for (const Done& done : std::exchange(running, {})) done(result);
}

StoreMaintenance::StoreMaintenance(ShardState& shard, FlushScheduler& flushes, Platform& platform,
                                   const lmdb_store::Completions& completions)
    : shard_(shard),
      flushes_(flushes),
      store_(*shard.store),
      opened_ms_(monotonic_ms()),
      decisions_(shard),
      gauge_(shard, platform, completions, opened_ms_),
      preload_task_(platform, completions, preloads_in_process),
      scrub_task_(platform, completions, scrubs_in_process),
      rewrite_task_(platform, completions, rewrites_in_process) {
  update_stats();
  start_preload();
}

// After a reboot, one sequential read is many times cheaper than the clients' scattered ones.
void StoreMaintenance::start_preload() {
  const bool is_small = store_.size_bytes() <= lmdb_store::Store::kSmallFileBytes;
  if (is_small) return static_cast<void>(store_.preload(false));
  if (!shard_.keyspace->rows().file_fits_memory()) return;
  store_.cache().set_preloading(true);
  preload_task_.start(true, [this](const auto& cancelled) {
    Result<> done = store_.preload(cancelled);
    store_.cache().set_preloading(false);
    return done;
  });
}

StoreMaintenance::~StoreMaintenance() = default;

void StoreMaintenance::stop() {
  preload_task_.stop();
  gauge_.stop();
  scrub_task_.stop();
  rewrite_task_.stop();
  salvage_.reset();
  shard_.rewrite = Rewrite::kNone;
  decisions_.cancel();
  for (Requests* const requests : {&scrubs_, &compactions_}) {
    for (Done& done : std::exchange(requests->waiting, {})) requests->running.push_back(std::move(done));
    requests->answer(Error{ErrorCode::kInvalid, "the shard is closing"});
  }
}

void StoreMaintenance::scrub(Done done) {
  scrubs_.waiting.push_back(std::move(done));
  awaited_ = true;
}

// A failed flush is no obstacle: the compaction may free the space that it lacks.
void StoreMaintenance::compact(Done done) {
  ++open_compactions_;
  flushes_.checkpoint([this, answer = std::move(done)](const Result<>&) {
    compactions_.waiting.emplace_back([this, answer](const Result<>& result) {
      --open_compactions_;
      answer(result);
    });
    awaited_ = true;
  });
}

void StoreMaintenance::compact_in_turn() {
  constexpr uint64_t kQuickBytes = 4 << 20;
  awaits_turn_ = true;
  if (estimate_key_bytes() < kQuickBytes) take_turn();
}

void StoreMaintenance::take_turn() {
  if (std::exchange(awaits_turn_, false)) compact([](const Result<>&) {});
}

void StoreMaintenance::decide(LossDecisions::Kind kind, Done done) {
  decisions_.request(kind, [this, answer = std::move(done)](const Result<bool>& changed) {
    if (!changed) return answer(changed.error());
    update_stats();
    if (!*changed) return answer({});
    // The change has no journal position, so a flush that is already under way could end the first checkpoint.
    flushes_.checkpoint([this, answer](const Result<>&) { flushes_.checkpoint(answer); });
  });
}

// The caller's time only tells when to look again: it is a wall clock's.
void StoreMaintenance::advance(int64_t now_ms) {
  last_turn_ms_ = now_ms;
  now_ms = monotonic_ms();
  shard_.keyspace->salvager().end_recovery();
  if (std::optional<Result<>> result = rewrite_task_.take_result()) end_rewrite(std::move(*result), now_ms);
  if (const std::optional<Result<>> loaded = preload_task_.take_result(); loaded && !*loaded)
    log_warning("cannot preload " + store_.data_path() + ": " + loaded->error().message);
  if (std::exchange(merges_seen_, shard_.stats.figures["lmdb_merges"]) != shard_.stats.figures["lmdb_merges"])
    note_new_file(now_ms);
  decisions_.advance();
  update_stats();
  gauge_.measure();
  gauge_.sample(now_ms);
  advance_scrub(now_ms);
  reclaim_after_clear(now_ms);
  flush_after_deletions(now_ms);
  advance_rewrite(now_ms);
  awaited_ = !scrubs_.running.empty() || !scrubs_.waiting.empty() || is_compacting();
}

void StoreMaintenance::update_stats() {
  ShardStats& stats = shard_.stats;
  stats.file_bytes = store_.size_bytes();
  stats.figures["lmdb_scrubbed_bytes"] = scrubbed_bytes_;
  stats.figures["lmdb_salvages"] = shard_.keyspace->salvager().salvages();
  stats.figures["lmdb_lost_ranges"] = shard_.keyspace->lost().size();
  stats.figures["lmdb_damaged_shards"] = shard_.keyspace->damage().damaged();
}

// ---- scrubs

// After a start, the clients need the disk to fill the caches. A scrub of a cached file takes nothing from them.
bool StoreMaintenance::is_scrub_due(int64_t now_ms) const {
  constexpr int64_t kFirstScrubDelayMs = 600'000;
  if (scrub_rate_ == 0 || preload_task_.active()) return false;
  if (scrubbed_at_ms_) return now_ms - *scrubbed_at_ms_ >= scrub_interval_ms_;
  return shard_.keyspace->rows().file_fits_memory() ||
         now_ms - opened_ms_ >= std::min(kFirstScrubDelayMs, scrub_interval_ms_);
}

void StoreMaintenance::advance_scrub(int64_t now_ms) {
  if (const std::optional<Result<>> result = scrub_task_.take_result()) {
    update_stats();
    if (*result) {
      ++shard_.stats.figures["lmdb_scrubs"];
      scrubbed_at_ms_ = now_ms;
    } else {
      scrubs_.answer(*result);
    }
  }
  const bool requested = !scrubs_.waiting.empty();
  if (scrub_task_.active()) {
    if (scrubs_.running.empty() && (requested || scrub_rate_ == 0)) scrub_task_.cancel();
    return;
  }
  if (store_.damaged() && !(requested && scrubs_.running.empty())) return;
  scrubs_.answer({});
  if (!requested && !is_scrub_due(now_ms)) return;
  scrubs_.running = std::exchange(scrubs_.waiting, {});
  scrub_task_.start(requested, [this, requested](const auto& cancelled) { return run_scrub(!requested, cancelled); });
}

// It ends at the first damage, because the salvage reads everything anyway.
Result<> StoreMaintenance::run_scrub(bool throttled, const std::atomic<bool>& cancelled) {
  constexpr uint64_t kStepBytes = 128 << 10;
  constexpr int64_t kNapMs = 10;
  using lmdb_store::Scrubber;
  Scrubber scrubber(store_, Scrubber::Depth::kSlots, [this](const std::string& problem) {
    if (!store_.damaged()) log_warning("scrub of " + store_.data_path() + ": " + problem);
    store_.report_damage();
  });
  const lmdb_store::PacedWork pace{.pacer = &store_.pacer(), .is_cancelled = [&] { return cancelled.load(); }};
  for (int64_t allowance = 0; !scrubber.done() && !store_.damaged();) {
    if (cancelled) return Error{ErrorCode::kInvalid, "the scrub was interrupted"};
    if (throttled && allowance < 0) {
      std::this_thread::sleep_for(std::chrono::milliseconds(kNapMs));
      allowance += static_cast<int64_t>(scrub_rate_ / (1000 / kNapMs)) + 1;
      continue;
    }
    const Result<uint64_t> bytes = scrubber.step(kStepBytes);
    if (!bytes) return bytes.error();
    pace.spend(scrubber.disk_cost());
    scrubbed_bytes_ += *bytes;
    allowance -= static_cast<int64_t>(*bytes);
  }
  return {};
}

// ---- rewrites

void StoreMaintenance::reclaim_after_clear(int64_t now_ms) {
  constexpr int64_t kDelayMs = 1000;  // a series of clears costs one flush
  if (clears_seen_ == shard_.keyspace->applier().clears()) return;
  if (!reclaim_at_ms_) reclaim_at_ms_ = now_ms + kDelayMs;
  if (now_ms < *reclaim_at_ms_) return;
  reclaim_at_ms_.reset();
  clears_seen_ = shard_.keyspace->applier().clears();
  if (store_.size_bytes() < kWorthReclaimingBytes && !shard_.journal->kept_for(shard_.id)) return;
  flushes_.checkpoint([this](const Result<>& flushed) {
    if (!flushed) clears_seen_ = 0;
    gauge_.measure();
    const ShardStats& sizes = shard_.stats;
    was_cleared_ = is_mostly_free(sizes.file_bytes, sizes.used_bytes());
    if (was_cleared_ || sizes.used_bytes() < kWorthReclaimingBytes) shard_.journal->drop_spares();
  });
}

// Deleted keys take little memory and journal, so nothing else would flush them soon.
void StoreMaintenance::flush_after_deletions(int64_t now_ms) {
  constexpr int64_t kCheckMs = 10'000;
  if (now_ms < next_deletion_check_ms_ || !flushes_.idle()) return;
  next_deletion_check_ms_ = now_ms + kCheckMs;
  if (!shard_.in_transfer && !shard_.keyspace->rows().dirty().empty() &&
      is_worth_compacting(gauge_.stored_bytes(), estimate_key_bytes()))
    shard_.flush_soon = true;
}

void StoreMaintenance::note_new_file(int64_t now_ms) {
  needs_new_file_ = was_cleared_ = false;
  gauge_.note_new_file(now_ms);
}

uint64_t StoreMaintenance::missing_room_for_rewrite(uint64_t final_bytes) const {
  if (rewrite_task_.active() || flushes_.phase() == FlushPhase::kMerge) return 0;
  const uint64_t bytes = std::max(lmdb_store::space_for_copy(gauge_.compacted_bytes()), final_bytes);
  return store_.measure_space().missing(lmdb_store::DiskUse::kOptionalCopy, bytes);
}

FileFacts StoreMaintenance::gather_facts(int64_t now_ms) const {
  const lmdb_store::DiskShare& space = shard_.journal->space();
  const bool is_source = shard_.member && shard_.member->rebuilds().needed(boot_ns());
  return {.file_bytes = shard_.stats.file_bytes,
          .used_bytes = gauge_.used_bytes(),
          .compacted_bytes = gauge_.compacted_bytes(),
          .is_damaged = store_.damaged(),
          .is_untidy = gauge_.is_untidy(),
          .is_requested = !compactions_.waiting.empty(),
          .is_kept = needs_new_file_,
          .was_cleared = was_cleared_,
          .running = shard_.rewrite,
          .is_running_on_request = !compactions_.running.empty(),
          .flush = flushes_.phase(),
          .is_in_transfer = is_source || shard_.in_transfer || shard_.keyspace->meta().rebuilding() || awaits_turn_ ||
                            is_compacting(),
          .is_disk_short = space.free_bytes < space.reserve_bytes,
          .refuses_writes = space.in_reserve,
          .last = last_rewrite_.kind,
          .has_last_failed = last_rewrite_.has_failed,
          .since_last_ms = now_ms - last_rewrite_.ended_ms};
}

void StoreMaintenance::advance_rewrite(int64_t now_ms) {
  const FileFacts facts = gather_facts(now_ms);
  const FileJob job = plan_file_job(facts);
  if (facts.is_disk_short) gauge_.sample_soon();
  switch (job.kind) {
    case FileJob::Kind::kNone:
      return;
    case FileJob::Kind::kCancelCompaction:
      return rewrite_task_.cancel();
    case FileJob::Kind::kAwaitFlush:
      shard_.rewrite = Rewrite::kAwaitedSalvage;
      return;
    case FileJob::Kind::kSalvage:
      return start_salvage(job);
    case FileJob::Kind::kCompact:
      return start_compaction(job, facts, now_ms);
  }
}

void StoreMaintenance::start_salvage(const FileJob& job) {
  shard_.rewrite = Rewrite::kSalvage;
  salvage_ = shard_.keyspace->salvager().begin();
  compactions_.running = std::exchange(compactions_.waiting, {});  // a salvage compacts too
  std::optional<uint64_t> estimate;
  if (job.use == lmdb_store::DiskUse::kShrinking) estimate = job.claim_bytes;
  rewrite_task_.start(true, [this, estimate](const auto& cancelled) { return salvage_->run(cancelled, estimate); });
}

void StoreMaintenance::start_compaction(const FileJob& job, const FileFacts& facts, int64_t now_ms) {
  constexpr int64_t kBetweenClaimsMs = 1000;  // further deletions may make room
  if (!facts.is_requested && (now_ms < next_claim_ms_ || rewrite_task_.is_kind_running())) return;
  Result<lmdb_store::DiskClaim> claim = store_.claim_space(job.use, job.claim_bytes);
  if (!claim && !facts.is_requested) {
    next_claim_ms_ = now_ms + kBetweenClaimsMs;
    if (job.use == lmdb_store::DiskUse::kShrinking) gauge_.sample_soon();
    return;
  }
  auto work = [this, space = std::move(claim)](const auto& cancelled) mutable -> Result<> {
    if (!space) return space.error();
    return store_.compact({std::move(*space), [&cancelled] { return cancelled.load(); }});
  };
  if (!rewrite_task_.start(facts.is_requested, std::move(work))) return;
  shard_.rewrite = Rewrite::kCompaction;
  compactions_.running = std::exchange(compactions_.waiting, {});
}

void StoreMaintenance::end_rewrite(Result<> result, int64_t now_ms) {
  const std::string path = store_.data_path();
  if (const std::unique_ptr<lmdb_store::Salvage> salvage = std::move(salvage_)) {
    if (result) result = shard_.keyspace->salvager().finish(*salvage);
    shard_.flush_soon = true;
    if (!result) scrubs_.answer(result);
    const std::string lost = std::to_string(shard_.keyspace->lost().size());
    if (result) log_warning("salvaged " + path + "; keys or key ranges lost on this node: " + lost);
  } else if (result) {
    ++shard_.stats.figures["lmdb_compactions"];
    shard_.journal->drop_spares();
    log_info("compacted " + path + " to " + std::to_string(store_.size_bytes()) + " bytes");
  }
  if (!result && result.error().code != ErrorCode::kInvalid)
    log_warning("cannot rewrite " + path + ": " + result.error().message);
  if (!result && result.error().code == ErrorCode::kFull) gauge_.sample_soon();
  last_rewrite_ = {std::exchange(shard_.rewrite, Rewrite::kNone), !result, now_ms};
  was_cleared_ = false;
  update_stats();
  if (result) note_new_file(now_ms);
  compactions_.answer(result);
}

}  // namespace capstan
