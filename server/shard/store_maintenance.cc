#include "server/shard/store_maintenance.h"

#include <algorithm>
#include <chrono>

#include "base/clock.h"
#include "lmdb-store/keyspace/salvage.h"
#include "lmdb-store/keyspace/scrubber.h"
#include "server/process/log.h"

namespace capstan {
namespace {

std::atomic<unsigned> preloads_in_process{0};
std::atomic<unsigned> order_checks_in_process{0};
std::atomic<unsigned> scrubs_in_process{0};
std::atomic<unsigned> rewrites_in_process{0};

constexpr uint64_t kWorthReclaimingBytes = 1 << 20;
constexpr int64_t kBetweenTidiesMs = 60'000;  // a queue fills and drains again and again
constexpr int64_t kSampleIntervalMs = 120'000;

}  // namespace

void StoreMaintenance::Requests::answer(const Result<>& result) {
  for (const Done& done : std::exchange(running, {})) done(result);
}

StoreMaintenance::StoreMaintenance(ShardState& shard, FlushScheduler& flushes,
                                   const lmdb_store::Completions& completions)
    : shard_(shard),
      flushes_(flushes),
      environment_(dynamic_cast<lmdb_store::LmdbEnvironment*>(shard.store.get())),
      decisions_(shard),
      opened_ms_(monotonic_ms()),
      preload_task_(completions, preloads_in_process),
      sample_task_(completions, order_checks_in_process),
      scrub_task_(completions, scrubs_in_process),
      rewrite_task_(completions, rewrites_in_process) {
  if (environment_ == nullptr) return;
  update_stats();
  measure_file();
  next_sample_ms_ = opened_ms_ + kSampleIntervalMs;
  start_preload();
}

// After a reboot, one sequential read is many times cheaper than the clients' scattered ones.
void StoreMaintenance::start_preload() {
  const bool is_small = environment_->size_bytes() <= lmdb_store::LmdbEnvironment::kSmallFileBytes;
  if (is_small) return static_cast<void>(environment_->preload(false));
  if (!shard_.keyspace->rows().file_fits_memory()) return;
  environment_->cache().set_preloading(true);
  preload_task_.start(true, [this](const auto& cancelled) {
    Result<> done = environment_->preload(cancelled);
    environment_->cache().set_preloading(false);
    return done;
  });
}

StoreMaintenance::~StoreMaintenance() = default;

void StoreMaintenance::stop() {
  preload_task_.stop();
  sample_task_.stop();
  scrub_task_.stop();
  rewrite_task_.stop();
  salvage_.reset();
  flushes_.planner().set_compacting(false);
  flushes_.set_paused(false);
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

// An unflushed row may be a new key or replace a stored one. Only the numbers of keys tell how many are new or deleted.
uint64_t StoreMaintenance::estimate_key_bytes() const {
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  uint64_t keys = 0;
  uint64_t hidden = 0;
  for (Database database = 0; database < kDatabases; ++database) {
    const uint64_t all = keyspace.slots().keys(database);
    keys += all;
    if (database < kUserDatabases)
      hidden += all - keyspace.slots().keys(database, shard_.slots.first, shard_.slots.end);
  }
  if (keys == 0) return 0;
  const auto share = [](uint64_t bytes, uint64_t part, uint64_t whole) {
    return part >= whole ? bytes : static_cast<uint64_t>(static_cast<unsigned __int128>(bytes) * part / whole);
  };
  const uint64_t unflushed = keyspace.unflushed_bytes();
  const uint64_t added =
      keys > stored_keys_ ? share(unflushed, keys - stored_keys_, keyspace.rows().dirty().size()) : 0;
  return share(share(std::max(stored_bytes_ + added, unflushed), keys, stored_keys_), keys - hidden, keys);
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

// A node must start on a full disk too.
Result<> StoreMaintenance::prevent_downgrade() {
  if (environment_ == nullptr || environment_->damaged() || environment_->format() != lmdb_store::kCompressedFormat)
    return {};
  environment_->allow_format(lmdb_store::kNewestFormat);
  const Result<> flushed = flushes_.flush_now(shard_.journal->end(), true);
  return flushed || flushed.error().code == ErrorCode::kFull || environment_->damaged() ? Result<>() : flushed;
}

// The caller's time only tells when to look again: it is a wall clock's.
void StoreMaintenance::advance(int64_t now_ms, ProtocolVersion version) {
  last_turn_ms_ = now_ms;
  if (environment_ == nullptr) return;
  if (supports(version, Capability::kCompression)) environment_->allow_format(lmdb_store::kCompressedFormat);
  if (supports(version, Capability::kJsonEdits)) environment_->allow_format(lmdb_store::kJsonEditsFormat);
  if (supports(version, Capability::kJsonCompaction)) environment_->allow_format(lmdb_store::kNewestFormat);
  now_ms = monotonic_ms();
  shard_.keyspace->salvager().end_recovery();
  if (std::optional<Result<>> result = rewrite_task_.take_result()) end_rewrite(std::move(*result), now_ms);
  if (const std::optional<Result<>> loaded = preload_task_.take_result(); loaded && !*loaded)
    log_warning("cannot preload " + environment_->data_path() + ": " + loaded->error().message);
  if (std::exchange(merges_seen_, shard_.stats.merges) != shard_.stats.merges) note_new_file(now_ms);
  decisions_.advance();
  update_stats();
  measure_file();
  advance_scrub(now_ms);
  reclaim_after_clear(now_ms);
  flush_after_deletions(now_ms);
  check_pages(now_ms);
  environment_->damaged() ? start_salvage(now_ms) : start_compaction(now_ms, supports(version, Capability::kChecksums));
  awaited_ = !scrubs_.running.empty() || !scrubs_.waiting.empty() || is_compacting();
}

void StoreMaintenance::update_stats() {
  ShardStats& stats = shard_.stats;
  stats.file_bytes = environment_->size_bytes();
  stats.scrubbed_bytes = scrubbed_bytes_;
  stats.salvages = shard_.keyspace->salvager().salvages();
  stats.lost_ranges = shard_.keyspace->lost().size();
  stats.damaged = shard_.keyspace->damage().damaged();
  stats.unchecksummed = !environment_->has_checksums();
}

// Between flush jobs, because a job may reopen the file, and a read would wait for that.
void StoreMaintenance::measure_file() {
  using lmdb_store::Table;
  const lmdb_store::Flusher& flusher = shard_.keyspace->flusher();
  if (measured_version_ == flusher.store_version() || flusher.flushing()) return;
  measured_version_ = flusher.store_version();
  const Result<lmdb_store::LmdbEnvironment::Statistics> file = environment_->statistics();
  if (!file) return;
  stored_keys_ = file->tables[index_of(Table::kKeys)].entries;
  shard_.stats.reusable_bytes = file->file_bytes - std::min(file->used_bytes, file->file_bytes);
  stored_bytes_ = 0;
  for (const Table table : {Table::kKeys, Table::kElements, Table::kExpiry}) {
    const auto& pages = file->tables[index_of(table)];
    stored_bytes_ += (pages.branch_pages + pages.leaf_pages + pages.overflow_pages) * file->page_bytes;
  }
  const uint64_t key_page_bytes =
      (file->tables[index_of(Table::kKeys)].leaf_pages + file->tables[index_of(Table::kExpiry)].leaf_pages) *
      file->page_bytes;
  waste_.measure({stored_keys_, key_page_bytes, file->used_bytes - key_page_bytes});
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
      ++shard_.stats.scrubs;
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
  if (environment_->damaged() && !(requested && scrubs_.running.empty())) return;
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
  Scrubber scrubber(*environment_, Scrubber::Depth::kSlots, [this](const std::string& problem) {
    if (!environment_->damaged()) log_warning("scrub of " + environment_->data_path() + ": " + problem);
    environment_->report_damage();
  });
  const lmdb_store::PacedWork pace{.is_cancelled = [&] { return cancelled.load(); }};
  for (int64_t allowance = 0; !scrubber.done() && !environment_->damaged();) {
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
  if (environment_->size_bytes() < kWorthReclaimingBytes && !shard_.journal->kept_for(shard_.id)) return;
  flushes_.checkpoint([this](const Result<>& flushed) {
    if (!flushed) clears_seen_ = 0;
    const auto sizes = environment_->statistics();
    if (!sizes) return;
    mostly_free_ = sizes->file_bytes >= std::max(2 * sizes->used_bytes, kWorthReclaimingBytes);
    if (mostly_free_ || sizes->used_bytes < kWorthReclaimingBytes) shard_.journal->drop_spares();
  });
}

// Deleted keys take little memory and journal, so nothing else would flush them soon.
void StoreMaintenance::flush_after_deletions(int64_t now_ms) {
  constexpr int64_t kCheckMs = 10'000;
  if (now_ms < next_deletion_check_ms_ || !flushes_.idle()) return;
  next_deletion_check_ms_ = now_ms + kCheckMs;
  if (!shard_.in_transfer && !shard_.keyspace->rows().dirty().empty() &&
      WasteGauge::is_worth_compacting(stored_bytes_, estimate_key_bytes()))
    flushes_.flush_soon();
}

// Order matters only to walks of a file that exceeds the memory. A tenth of its pages were moved by as many requests as
// a compaction takes. Keys that arrive in order, as in a restore, leave half-filled pages behind.
void StoreMaintenance::check_pages(int64_t now_ms) {
  constexpr uint64_t kNegligiblePages = 1024;
  if (const std::optional<Result<>> result = sample_task_.take_result(); result && !*result) {
    log_warning("cannot sample " + environment_->data_path() + ": " + result->error().message);
  } else if (result && sampled_version_) {
    sampled_spare_bytes_ = sample_.spare_bytes;
    const uint64_t sequential_cost = std::max(stored_bytes_ / lmdb_store::kBytesPerRequest, kNegligiblePages);
    is_untidy_ = (sample_.misplaced_pages > sequential_cost && !shard_.keyspace->rows().file_fits_memory()) ||
                 WasteGauge::is_worth_compacting(stored_bytes_ + shard_.stats.reusable_bytes,
                                                 stored_bytes_ - std::min(stored_bytes_, sample_.spare_bytes));
  }
  const uint64_t version = shard_.keyspace->flusher().store_version();
  if (now_ms < next_sample_ms_ || sample_task_.active() || sampled_version_ == version) return;
  const auto sample = [this](const auto&) -> Result<> {
    const Result<lmdb_store::PageSample> taken = environment_->sample_pages();
    if (!taken) return taken.error();
    sample_ = *taken;
    return {};
  };
  if (!sample_task_.start(false, sample)) return;
  sampled_version_ = version;
  next_sample_ms_ = now_ms + kSampleIntervalMs;
}

// Compactions for the sake of order or fill write at most 1 MB a second on average.
void StoreMaintenance::note_new_file(int64_t now_ms) {
  constexpr uint64_t kBytesPerMs = 1000;
  sampled_version_.reset();  // a running sample may be of the old file
  is_untidy_ = needs_new_file_ = false;
  next_sample_ms_ =
      now_ms + std::max(kSampleIntervalMs, static_cast<int64_t>(environment_->size_bytes() / kBytesPerMs));
  waste_ = {};
  measured_version_.reset();
}

// The rest of a flush may delete more. A split or merge of shards compacts when it ends.
bool StoreMaintenance::should_tidy(int64_t now_ms) const {
  const lmdb_store::Flusher& flusher = shard_.keyspace->flusher();
  if (now_ms < next_tidy_ms_ || is_compacting() || awaits_turn_ || shard_.in_transfer ||
      shard_.keyspace->meta().rebuilding())
    return false;
  if (shard_.member && shard_.member->rebuilds().needed(boot_ns())) return false;  // a state transfer reads the file
  return is_untidy_ || (flushes_.idle() && flusher.progress() == 0 &&
                        WasteGauge::is_worth_compacting(environment_->size_bytes(), waste_.live_bytes()));
}

void StoreMaintenance::start_salvage(int64_t now_ms) {
  if (salvage_ || now_ms < next_salvage_ms_) return;
  if (rewrite_task_.active()) return rewrite_task_.cancel();
  flushes_.set_paused(true);
  if (!flushes_.idle()) return;
  salvage_ = shard_.keyspace->salvager().begin(*environment_);
  compactions_.running = std::exchange(compactions_.waiting, {});  // a salvage compacts too
  rewrite_task_.start(true, [this](const auto& cancelled) { return salvage_->run(cancelled); });
}

uint64_t StoreMaintenance::missing_room_for_rewrite(uint64_t final_bytes) const {
  if (environment_ == nullptr || rewrite_task_.active() || flushes_.is_merging()) return 0;
  const uint64_t used = used_bytes();
  const uint64_t needed =
      std::max(lmdb_store::LmdbRewrite::space_for(used), final_bytes) + shard_.journal->budget().reserve_bytes;
  return needed - std::min(needed, lmdb_store::free_disk_bytes(environment_->data_path()));
}

// After many deletions, most pages that are in use are nearly empty.
uint64_t StoreMaintenance::estimate_compacted_bytes() const {
  const uint64_t used = used_bytes();
  if (!measured_version_) return used;
  const uint64_t spare_bytes = is_untidy_ ? sampled_spare_bytes_ : 0;
  return std::min(waste_.live_bytes(), used - std::min(used, spare_bytes));
}

// A compaction that frees much space may borrow from the reserve. Any other must not cause writes to be refused, unless
// they are refused already.
bool StoreMaintenance::has_room_to_tidy() const {
  const lmdb_store::DiskBudget& disk = shard_.journal->budget();
  if (disk.in_reserve) return true;
  const uint64_t compacted_bytes = estimate_compacted_bytes();
  if (!WasteGauge::is_worth_compacting(shard_.stats.file_bytes, compacted_bytes))
    return missing_room_for_rewrite() == 0;
  return lmdb_store::free_disk_bytes(environment_->data_path()) >=
         lmdb_store::LmdbRewrite::space_for(compacted_bytes) + disk.floor_for_shrinking();
}

// Without room for a copy of all pages in use, the compaction relies on the estimate. That may be too low, so it then
// stops before the disk is full.
lmdb_store::RewriteSpace StoreMaintenance::space_for_compaction() const {
  const uint64_t free_bytes = lmdb_store::free_disk_bytes(environment_->data_path());
  if (free_bytes >= lmdb_store::LmdbRewrite::space_to_begin(used_bytes())) return {};
  return {estimate_compacted_bytes(), std::min(shard_.journal->budget().floor_for_shrinking(), free_bytes / 2)};
}

void StoreMaintenance::start_compaction(int64_t now_ms, bool may_migrate) {
  // A merge compacts too, and keeps up with a load for which flushes in place are too slow.
  if (compactions_.running.empty() && flushes_.planner().is_hindered_by_compaction()) rewrite_task_.cancel();
  if (rewrite_task_.active() || flushes_.is_merging()) return;
  const bool requested = !compactions_.waiting.empty();
  const bool migrates = may_migrate && !environment_->has_checksums();
  // Other shards cannot use this file's free pages. So on a full disk, even a small, mostly free file is compacted.
  const lmdb_store::DiskBudget& disk = shard_.journal->budget();
  const uint64_t reusable = measured_version_ ? shard_.stats.reusable_bytes : 0;
  mostly_free_ |= disk.free_bytes < disk.reserve_bytes && now_ms >= next_compaction_ms_ &&
                  reusable >= kWorthReclaimingBytes && stored_bytes_ < std::min(reusable, disk.free_bytes / 4);
  const bool due =
      (mostly_free_ || migrates || needs_new_file_ || should_tidy(now_ms)) && now_ms >= next_compaction_ms_;
  if (!requested && !due) return;
  if (!requested && !migrates && !mostly_free_ && !has_room_to_tidy()) {
    constexpr int64_t kRecheckMs = 1000;  // further deletions may make room
    next_tidy_ms_ = now_ms + kRecheckMs;
    return;
  }
  const lmdb_store::RewriteSpace space = migrates ? lmdb_store::RewriteSpace() : space_for_compaction();
  const auto work = [this, space, checksums = may_migrate || environment_->has_checksums()](const auto& cancelled) {
    return lmdb_store::LmdbRewrite::compact(*environment_, checksums, cancelled, space);
  };
  if (!rewrite_task_.start(requested, work)) return;
  flushes_.planner().set_compacting(true);
  if (migrates) log_info("adding checksums to " + environment_->data_path());
  compactions_.running = std::exchange(compactions_.waiting, {});
  mostly_free_ = false;
}

void StoreMaintenance::end_rewrite(Result<> result, int64_t now_ms) {
  constexpr int64_t kRetryMs = 10'000;
  constexpr int64_t kBetweenSalvagesMs = 1000;
  flushes_.planner().set_compacting(false);
  const std::string path = environment_->data_path();
  if (const std::unique_ptr<lmdb_store::Salvage> salvage = std::move(salvage_)) {
    if (result) result = shard_.keyspace->salvager().finish(*salvage);
    flushes_.set_paused(false);
    flushes_.flush_soon();
    next_salvage_ms_ = now_ms + (result ? kBetweenSalvagesMs : kRetryMs);
    if (!result) scrubs_.answer(result);
    const std::string lost = std::to_string(shard_.keyspace->lost().size());
    if (result) log_warning("salvaged " + path + "; keys or key ranges lost on this node: " + lost);
  } else if (result) {
    ++shard_.stats.compactions;
    shard_.journal->drop_spares();
    log_info("compacted " + path + " to " + std::to_string(environment_->size_bytes()) + " bytes");
  } else {
    next_compaction_ms_ = now_ms + kRetryMs;
  }
  if (!result && result.error().code != ErrorCode::kInvalid)
    log_warning("cannot rewrite " + path + ": " + result.error().message);
  update_stats();
  if (result) note_new_file(now_ms);
  next_tidy_ms_ = now_ms + kBetweenTidiesMs;
  compactions_.answer(result);
}

}  // namespace capstan
