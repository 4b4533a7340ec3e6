#include "server/feed/change_feed.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>

#include "base/clock.h"
#include "formats/feed/database_marks.h"
#include "formats/feed/load_marks.h"
#include "formats/feed/standby_messages.h"
#include "formats/feed/transfer_marks.h"
#include "server/feed/part_capture.h"
#include "server/feed/read_changes.h"
#include "server/feed/standby_store.h"
#include "server/feed/string_capture.h"
#include "server/feed/transfer_state.h"
#include "server/process/log.h"

namespace capstan::backup {
namespace {

constexpr size_t kFrameTransactionBytes = 1 << 20;
constexpr size_t kFrameSnapshotBytes = 256 << 10;
// Acknowledged transactions are kept this much longer, because the time came from another node's clock.
constexpr int64_t kAcknowledgementMarginMs = 30'000;

// The clock of the last flush job, and so of the log's last checkpoint.
Clock flushed_rows_clock(const lmdb_store::Keyspace& keyspace) {
  Clock clock = keyspace.meta().applied();
  clock.merge(keyspace.meta().newest());
  return clock;
}

bool changes_user_databases(const Record& record) {
  const auto is_users = [](Database database) { return database < kUserDatabases; };
  return std::ranges::any_of(record.clears, is_users) ||
         std::ranges::any_of(record.keys, is_users, &KeyEffect::database);
}

// These subscribers only copy the data.
bool is_internal_subscriber(std::string_view name) {
  return name == kArchiveSubscriber || name == kTransferSubscriber || name.starts_with(kBackupSubscriberPrefix) ||
         name.starts_with(kLinkSubscriberPrefix) || name.starts_with(kReleasedLinkPrefix);
}

}  // namespace

ChangeFeed::ChangeFeed(lmdb_store::Keyspace& keyspace, lmdb_store::FileSystem& files,
                       const std::string& shard_directory)
    : keyspace_(keyspace),
      capture_(keyspace),
      log_(files, shard_directory, flushed_rows_clock(keyspace), wall_ms()),
      replaying_(log_.recording()) {
  turn(wall_ms());
}

// A replay applies the records that the log has before any others.
void ChangeFeed::note(const Record& record) {
  const bool logged = replaying_ && log_.end().covers(record.dot);
  if (log_.recording() && !logged && !capture(record)) log_.clear(keyspace_.meta().applied());
  if (replaying_ || stored_control_digest() != control_digest_ || (!log_.recording() && max_bytes_ != 0))
    maintain(wall_ms());
}

std::function<void()> ChangeFeed::checkpoint() {
  const int64_t now_ms = wall_ms();
  if (in_use()) maintain(now_ms);
  return log_.checkpoint(now_ms);
}

bool ChangeFeed::capture(const Record& record) try {
  if (!exact() || log_.end()[record.dot.log] + 1 != record.dot.number) return false;
  const absl::Cleanup clear_changes = [this] {
    changes_.clear();
    if (changes_.capacity() > kFrameTransactionBytes) changes_.shrink_to_fit();
  };
  if (!capture_changes(record)) return false;
  const auto is_control = [](const KeyEffect& key) { return key.database == kFeedDatabase; };
  if (std::any_of(record.keys.begin(), record.keys.end(), is_control) && applied_load(keyspace_) != loading_) {
    loading_ = !loading_;
    (loading_ ? kStartOfLoad : kEndOfLoad).encode(changes_);
  }
  // A timestamp from a clock that is ahead would end a point-in-time recovery early.
  if (record.hlc.ms() > now_ms_) now_ms_ = wall_ms();
  log_.append({record.dot, std::min(record.hlc.ms(), now_ms_), changes_}, now_ms_);
  return true;
} catch (const lmdb_store::DamagedData&) {
  return false;
}

// The steps of a split or merge only copy and erase keys, which is no change for a reader.
bool ChangeFeed::capture_changes(const Record& record) {
  if (const std::optional<TransferState> state = transfer_state_written_by(record)) {
    if (!state->is_handover) return true;
    const bool releases = state->stage == TransferState::Stage::kReleased;
    const auto step = releases ? TransferMark::Step::kRelease : TransferMark::Step::kAcquisition;
    TransferMark mark{step, state->id, state->source, state->target, state->slots, state->target_start};
    mark.merges = releases ? state->owned.size() == 0 : state->owned != state->slots;
    mark.encode(changes_);
    return true;
  }
  add_part_mark(record, changes_);
  if (databases_.is_stored() && changes_user_databases(record)) add_database_mark(databases_.get(), changes_);
  if (!capture_.add_record(record, max_bytes_, changes_)) return false;
  for (const KeyEffect& effect : record.keys) {
    if (feeds_transfer_ && effect.database == kSessionDatabase)
      Change{Change::Type::kReplace, kScriptDatabase, std::string(kSessionMarkPrefix).append(effect.key)}.encode(
          changes_);
  }
  return true;
}

uint64_t ChangeFeed::stored_control_digest() const {
  static const Slot slot = slot_of(kControlKey);
  return keyspace_.slots().at(kFeedDatabase, slot).digest;
}

namespace {

std::string_view role_text(const TargetState& state) {
  if (state.role == TargetState::Role::kPrimary)
    return "the restore or standby link has ended, and the shard takes writes";
  if (state.role == TargetState::Role::kRestore) return "a restore is replacing all data of the shard";
  return state.loading ? "a standby link is replacing all data of the shard" : "the shard is a standby";
}

}  // namespace

void ChangeFeed::load_control() {
  control_digest_ = stored_control_digest();
  std::optional<FeedControl> control = applied_control(keyspace_);
  if (!control) return;  // the last known role stays until the key is repaired
  if (role_text(control->target) != role_text(control_.target))
    log_warning(log_.shard_directory() + ": " + std::string(role_text(control->target)));
  control_ = std::move(*control);
  target_.set_state(control_.target);
  feeds_transfer_ = std::ranges::any_of(control_.subscribers,
                                        [](const Subscriber& each) { return each.name == kTransferSubscriber; });
}

void ChangeFeed::maintain(int64_t now_ms) {
  now_ms_ = now_ms;
  if (stored_control_digest() != control_digest_) load_control();
  has_user_reader_ = std::ranges::any_of(control_.subscribers, [now_ms](const Subscriber& each) {
    return each.expires_ms > now_ms && !is_internal_subscriber(each.name);
  });
  has_link_ = std::ranges::any_of(control_.subscribers, [now_ms](const Subscriber& each) {
    return each.expires_ms > now_ms && each.name.starts_with(kLinkSubscriberPrefix);
  });
  const bool was_capturing = log_.recording() && !replaying_ && log_.end() == keyspace_.meta().applied();
  replaying_ = replaying_ && log_.recording() && keyspace_.meta().has_newer_rows() && !keyspace_.meta().rebuilding();
  if (replaying_) return;
  max_bytes_ = 0;
  int64_t acknowledged_ms = now_ms;
  WantedNotes notes;
  for (const Subscriber& subscriber : control_.subscribers) {
    if (subscriber.expires_ms <= now_ms) continue;
    max_bytes_ = std::max(max_bytes_, subscriber.buffer_bytes);
    notes.members |= subscriber.name.starts_with(kChangesSubscriberPrefix);
    notes.patches |= subscriber.name.starts_with(kExportSubscriberPrefix);
    const int64_t margin_ms = subscriber.name.starts_with(kExportSubscriberPrefix) ? kExportMarginMs : 0;
    acknowledged_ms = std::min(acknowledged_ms, subscriber.acknowledged_ms - margin_ms);
  }
  capture_.set_notes(notes);
  const bool records = max_bytes_ != 0 && exact();
  if (!records || log_.end() != keyspace_.meta().applied()) log_.clear(keyspace_.meta().applied());
  if (!records) return;
  if (!was_capturing) loading_ = applied_load(keyspace_);
  log_.record(max_bytes_, now_ms);
  log_.trim(acknowledged_ms - kAcknowledgementMarginMs);
}

bool ChangeFeed::is_of_this_shard(const Clock& reader) const {
  return std::any_of(reader.begin(), reader.end(),
                     [this](const Dot& dot) { return keyspace_.meta().applied()[dot.log] != 0; });
}

Result<Frame> ChangeFeed::read_log(const FeedCursor& cursor, int64_t now_ms) {
  maintain(now_ms);
  if (control_.target.loading) return Error{ErrorCode::kInvalid, std::string(kLoadingError)};
  if (!exact()) return Error{ErrorCode::kInvalid, "TRYAGAIN the replica is recovering"};
  Result<Frame> frame = read_changes(log_, cursor, kFrameTransactionBytes);
  if (!frame && !is_of_this_shard(cursor.clock))
    return Error{ErrorCode::kNotFound, "ERR the source is a different cluster than before"};
  if (!frame) return frame;
  if (cursor.snapshot) remove_uncopied_splices(*cursor.snapshot, frame->transactions);
  frame->next.newest_ms = std::max(frame->next.newest_ms, keyspace_.meta().last_stamp().ms());
  return frame;
}

Result<Frame> ChangeFeed::read_history(const FeedCursor& cursor, int64_t now_ms) {
  Result<Frame> frame = read_log(cursor, now_ms);
  if (frame) frame->caught_up = false;  // only the leader can know
  return frame;
}

bool ChangeFeed::serves_snapshot(int64_t now_ms) const {
  constexpr int64_t kLongestPauseMs = 3000;
  return std::abs(now_ms - snapshot_read_ms_) < kLongestPauseMs;
}

lmdb_store::WantedRows ChangeFeed::plan_read(const FeedCursor& cursor, SlotRange slots) {
  if (!cursor.snapshot) return {};
  return capture_.plan_snapshot(*cursor.snapshot, slots, kFrameSnapshotBytes);
}

Result<Frame> ChangeFeed::read(const FeedCursor& cursor, SlotRange slots, int64_t now_ms) {
  if (!cursor.snapshot) return read_for_transfer(cursor, slots, now_ms);
  snapshot_read_ms_ = now_ms;
  const SlotRange owned = applied_transfer_state(keyspace_).owned;
  return read_for_transfer(cursor, {std::max(slots.first, owned.first), std::min(slots.end, owned.end)}, now_ms);
}

Result<Frame> ChangeFeed::read_for_transfer(const FeedCursor& cursor, SlotRange slots, int64_t now_ms) {
  Result<Frame> changes = read_log(cursor, now_ms);
  if (!changes) return changes;
  Frame frame = std::move(*changes);
  if (!frame.caught_up) return frame;
  frame.time_ms = std::max(frame.time_ms, now_ms);
  if (!cursor.snapshot) {
    add_open_prepares(keyspace_, frame.snapshot);
    return frame;
  }
  // A large record and a large element together could exceed the limit of a reply.
  if (frame.transactions.size() > 4 * kFrameTransactionBytes) return frame;
  if (keyspace_.damage().damaged()) throw lmdb_store::DamagedData("a snapshot would lack the damaged keys");
  const int64_t start_ns = thread_cpu_ns();  // a wait for the disk is no load
  frame.snapshot_keys =
      capture_.add_snapshot(*frame.next.snapshot, kDatabases, slots, kFrameSnapshotBytes, frame.snapshot);
  frame.snapshot_us = static_cast<uint64_t>(thread_cpu_ns() - start_ns) / 1000;
  if (frame.next.snapshot->database >= kDatabases) frame.next.snapshot.reset();
  return frame;
}

FeedStats ChangeFeed::stats(int64_t now_ms) const {
  const auto age = [now_ms](int64_t time_ms) { return time_ms == 0 ? 0 : std::max<int64_t>(now_ms - time_ms, 0); };
  FeedStats stats{.buffer_bytes = log_.bytes(),
                  .standby = control_.target.role == TargetState::Role::kStandby,
                  .loading = control_.target.loading};
  if (stats.standby) stats.standby_lag_ms = age(control_.target.source_time_ms);
  for (const Subscriber& subscriber : control_.subscribers) {
    stats.subscribers += subscriber.expires_ms > now_ms;
    if (subscriber.expires_ms > now_ms && subscriber.name.starts_with(kExportSubscriberPrefix))
      stats.export_lag_ms = std::max(stats.export_lag_ms, age(subscriber.acknowledged_ms));
    if (subscriber.name != kArchiveSubscriber) continue;
    stats.archived = true;
    stats.archive_lag_ms = age(subscriber.acknowledged_ms);
  }
  return stats;
}

}  // namespace capstan::backup
