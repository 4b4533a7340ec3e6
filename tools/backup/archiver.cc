#include "tools/backup/archiver.h"

#include <algorithm>

#include "base/clock.h"
#include "tools/backup/handover.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/ownership.h"

namespace capstan::backup {
namespace {

constexpr size_t kSegmentBytes = 4 << 20;

void advance_position(Frame& position, const Frame& frame) {
  position = {frame.shard, frame.next.clock, frame.next, std::max(position.time_ms, frame.time_ms)};
}

std::vector<std::string> manifests_and_adoptions(const std::vector<StoredObject>& objects) {
  std::vector<std::string> names;
  for (const StoredObject& object : objects) {
    const std::string& name = object.name;
    if (name.ends_with(".manifest") || name.contains(".adopted-")) names.push_back(name);
  }
  std::sort(names.begin(), names.end());
  return names;
}

// Lost keys are repaired from other replicas, or by the operator.
bool may_pass(const std::runtime_error& error) {
  return dynamic_cast<const TemporaryError*>(&error) != nullptr || is_reply_error(error, ErrorKind::kDamaged);
}

}  // namespace

// By default the lease never ends, so that the lag keeps growing while the archiver is down.
Archiver::Archiver(FeedClient& source, ObjectStore& store, const ReadOptions& options, std::function<Backup()> back_up,
                   Log log)
    : source_(source),
      store_(store),
      subscription_(source, std::string(kArchiveSubscriber), INT64_MAX, options),
      back_up_(std::move(back_up)),
      log_(std::move(log)) {}

Archiver::~Archiver() { stop_requested = true; }  // ends the backup that backup_ waits for

void Archiver::resume() {
  encoder_ = {};
  unstored_ = false;
  const Catalog catalog(store_);
  require_owner(catalog, source_);
  note_backups(catalog);
  const Segment* const last = catalog.last_segment(catalog.generation());
  segment_ = last != nullptr ? *last : Segment{.number = catalog.generation() * Segment::kNumbersPerGeneration};
  if (last == nullptr || !load_positions()) return start_chain();
  log_("resuming at " + time_text(segment_.complete_ms));
}

bool Archiver::load_positions() try {
  positions_.clear();
  Clock clock;
  read_frames(store_, segment_.object(), [&](const Frame& frame) {
    advance_position(positions_[frame.shard], frame);
    clock.merge(frame.next.clock);
    if (std::ranges::any_of(Handover::in(frame, {}), &Handover::ends_feed)) positions_.erase(frame.shard);
  });
  require_same_cluster(clock, source_);
  resharded_ = is_resharded(source_.slot_table());
  if (resharded_ || positions_.size() == source_.slot_table().size()) return true;
  log_("GAP: the number of shards has changed; recovery past " + time_text(segment_.complete_ms) +
       " needs a new backup");
  return false;
} catch (const DamagedFile& error) {
  log_(std::string("GAP: ") + error.what() + "; recovery past it needs a new backup");
  return false;
} catch (const KeyError& error) {
  // require_owner() has opened a newer file, so this one is left from a key that is no longer in use.
  log_(std::string("GAP: ") + error.what());
  return false;
}

void Archiver::start_chain() {
  subscription_.renew(segment_.complete_ms);
  write_as_owner(store_, source_, [this](const Catalog&) {
    std::vector<Frame> starts;
    source_.with_current_table([&] {
      subscription_.renew(segment_.complete_ms);  // a split may have come before the first renewal
      starts = source_.read_present();
    });
    resharded_ = is_resharded(source_.slot_table());
    positions_.clear();
    for (const Frame& start : starts) {
      positions_[start.shard] = start;
      segment_.chain_ms = std::max(segment_.chain_ms, start.time_ms);
    }
    write_segment();
  });
  log_("archiving from " + time_text(segment_.chain_ms));
}

void Archiver::note_backups(const Catalog& catalog) {
  watched_files_ = manifests_and_adoptions(catalog.objects());
  backup_started_ms_ = 0;
  for (const Backup& backup : catalog.backups()) {
    if (backup.error.empty() && backup.generation == catalog.generation())
      backup_started_ms_ = std::max(backup_started_ms_, backup.manifest.started_ms);
  }
}

bool Archiver::watch_location() {
  if (manifests_and_adoptions(store_.list(kBackupPrefix)) == watched_files_) return true;
  const Catalog catalog(store_);
  require_owner(catalog, source_);
  note_backups(catalog);
  return catalog.generation() == segment_.generation();
}

bool Archiver::poll() try {
  bool caught_up = true;
  const std::vector<ShardId> polled = shards();
  for (const ShardId shard : polled) {
    const FeedCursor cursor = positions_.at(shard).next;
    const Frame frame = source_.read(shard, cursor);
    if (!frame.transactions.empty()) encoder_.add(frame);
    advance_position(positions_.at(shard), frame);
    follow_handovers(frame, cursor.clock);
    unstored_ = true;
    caught_up &= frame.caught_up;
    if (encoder_.size() >= kSegmentBytes) write_segment();
  }
  return caught_up && shards() == polled;
} catch (const FeedGap&) {
  store_received();
  require_owner(Catalog(store_), source_);
  log_("GAP: changes after " + time_text(segment_.complete_ms) + " are missing; recovery past it needs a new backup");
  start_chain();
  return false;
}

void Archiver::follow_handovers(const Frame& frame, const Clock& known) {
  for (const Handover& handover : Handover::in(frame, known)) {
    resharded_ = true;
    if (handover.ends_feed()) positions_.erase(handover.source);
    if (handover.starts_feed())
      positions_[handover.target] = {handover.target, handover.target_start, handover.target_cursor(),
                                     handover.time_ms};
  }
}

std::vector<ShardId> Archiver::shards() const {
  std::vector<ShardId> ids;
  for (const auto& [shard, position] : positions_) ids.push_back(shard);
  return ids;
}

void Archiver::store_received() {
  if (unstored_) write_segment();
}

void Archiver::write_segment() {
  unstored_ = false;
  ++segment_.number;
  segment_.complete_ms = INT64_MAX;
  if (resharded_) encoder_.mark_resharded();
  for (const auto& [shard, position] : positions_) {
    encoder_.add(position);
    segment_.complete_ms = std::min(segment_.complete_ms, position.time_ms);
    segment_.newest_ms = std::max(segment_.newest_ms, position.time_ms);
  }
  encoder_.finish();
  store_.put(segment_.object().name, std::exchange(encoder_, {}).take());
}

// A backup that has failed for the time being must not stop the segments.
void Archiver::collect_backup() try {
  const Backup backup = backup_.get();
  if (backup.generation == segment_.generation()) backup_started_ms_ = backup.manifest.started_ms;
  backup_pause_ms_ = 0;
  log_("backup " + backup.id + " is complete");
} catch (const std::runtime_error& error) {
  if (!may_pass(error)) throw;
  backup_pause_ms_ = std::clamp<int64_t>(2 * backup_pause_ms_, 1000, 600'000);
  backup_due_ms_ = monotonic_ms() + backup_pause_ms_;
  log_("the backup failed, and starts again in " + std::to_string(backup_pause_ms_ / 1000) + " s: " + error.what());
}

void Archiver::tend_backup() {
  if (backup_.valid()) {
    if (backup_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return;
    collect_backup();
  }
  // A backup counts only if it starts within the chain by the clock of every leader.
  const bool needed = backup_started_ms_ < segment_.chain_ms && segment_.complete_ms >= segment_.chain_ms;
  if (needed && monotonic_ms() >= backup_due_ms_) backup_ = std::async(std::launch::async, back_up_);
}

void Archiver::archive(int64_t interval_ms) {
  constexpr std::chrono::milliseconds kPollInterval(50);
  resume();
  for (int64_t due_ms = 0;;) {
    const bool caught_up = poll();
    if (monotonic_ms() >= due_ms) {
      if (!watch_location()) return;
      write_segment();
      if (caught_up) subscription_.release_retired();
      subscription_.renew(segment_.complete_ms, shards());
      due_ms = monotonic_ms() + interval_ms;
    }
    subscription_.renew_if_due(segment_.complete_ms, shards());  // the lease may be shorter than the interval
    tend_backup();
    if (caught_up) interruptible_sleep(kPollInterval);
  }
}

void Archiver::run(int64_t interval_ms) try {
  constexpr std::chrono::seconds kPause(3);
  while (true) {
    try {
      archive(interval_ms);
    } catch (const TemporaryError& error) {
      // The source keeps what was not stored, because it was not acknowledged.
      unstored_ = false;
      log_(std::string("waiting for the location: ") + error.what());
      interruptible_sleep(kPause);
    } catch (const std::runtime_error& error) {
      if (is_reply_error(error, ErrorKind::kOtherCluster)) {
        store_received();
        require_owner(Catalog(store_), source_);  // its refusal names the way forward
      }
      throw;
    }
  }
} catch (const Interrupted&) {
  store_received();
}

}  // namespace capstan::backup
