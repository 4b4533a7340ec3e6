#include "server/backup/change_feed.h"

#include <algorithm>

#include "base/clock.h"

namespace capstan::backup {
namespace {

constexpr size_t kFrameTransactionBytes = 1 << 20;
constexpr size_t kFrameSnapshotBytes = 256 << 10;
// Acknowledged transactions are kept this much longer, because the time came from another node's clock.
constexpr int64_t kAcknowledgementMarginMs = 30'000;

}  // namespace

void ChangeFeed::note(const Record& record) {
  if (buffer_limit_ != 0 && !capture(record)) buffer_.reset(keyspace_.applied());
  if (stored_control_digest() != control_digest_) maintain(wall_ms());
}

bool ChangeFeed::capture(const Record& record) try {
  if (!exact() || buffer_.end()[record.dot.log] + 1 != record.dot.number) return false;
  changes_.clear();
  if (changes_.capacity() > kFrameTransactionBytes) changes_.shrink_to_fit();
  if (!capture_.add_record(record, buffer_limit_, changes_)) return false;
  // A timestamp from a clock that is ahead would end a point-in-time recovery early.
  if (record.hlc.ms() > now_ms_) now_ms_ = wall_ms();
  buffer_.append({record.dot, std::min(record.hlc.ms(), now_ms_), changes_}, now_ms_);
  buffer_.trim(buffer_limit_, 0);
  return true;
} catch (const lmdb_store::DamagedData&) {
  return false;
}

uint64_t ChangeFeed::stored_control_digest() const {
  static const Slot slot = slot_of(kControlKey);
  return keyspace_.slots().at(kFeedDatabase, slot).digest;
}

void ChangeFeed::load_control() try {
  KeyState state;
  keyspace_.state_of(kFeedDatabase, kControlKey, state);
  const ElementState* const text = state.find(ElementKind::kString);
  control_ = from_bytes<FeedControl>(text != nullptr ? text->versions[0].value : "").value_or(FeedControl());
  control_digest_ = stored_control_digest();
  target_.set_state(control_.target);
} catch (const lmdb_store::DamagedData&) {
  control_digest_ = stored_control_digest();  // the last known role stays until the key is repaired
}

void ChangeFeed::maintain(int64_t now_ms) {
  now_ms_ = now_ms;
  if (stored_control_digest() != control_digest_) load_control();
  buffer_limit_ = 0;
  int64_t acknowledged_ms = now_ms;
  for (const Subscriber& subscriber : control_.subscribers) {
    if (subscriber.expires_ms <= now_ms) continue;
    buffer_limit_ = std::max(buffer_limit_, subscriber.buffer_bytes);
    acknowledged_ms = std::min(acknowledged_ms, subscriber.acknowledged_ms);
  }
  if (buffer_limit_ == 0 || !exact() || buffer_.end() != keyspace_.applied()) buffer_.reset(keyspace_.applied());
  buffer_.trim(buffer_limit_, acknowledged_ms - kAcknowledgementMarginMs);
}

Error ChangeFeed::gap(const Clock& reader) const {
  const bool related =
      std::any_of(reader.begin(), reader.end(), [this](const Dot& dot) { return keyspace_.applied()[dot.log] != 0; });
  return {ErrorCode::kNotFound, related ? "GAP the source no longer has the changes that come next"
                                        : "ERR the source is a different cluster than before"};
}

Result<Frame> ChangeFeed::read(const FeedCursor& cursor, SlotRange slots, int64_t now_ms) {
  maintain(now_ms);
  if (control_.target.loading) return Error{ErrorCode::kInvalid, std::string(kLoadingError)};
  if (!exact()) return Error{ErrorCode::kInvalid, "TRYAGAIN the replica is recovering"};
  Frame frame;
  if (!buffer_.read(cursor.clock.empty() ? buffer_.end() : cursor.clock, kFrameTransactionBytes, frame))
    return gap(cursor.clock);
  if (buffer_.newest_covered_ms(cursor.clock) > cursor.newest_ms) return gap(cursor.clock);
  frame.next.newest_ms = std::max(
      {cursor.newest_ms, frame.time_ms, keyspace_.last_stamp().ms(), buffer_.newest_covered_ms(frame.next.clock)});
  frame.next.snapshot = cursor.snapshot;
  if (!frame.caught_up) return frame;
  frame.time_ms = std::max(frame.time_ms, now_ms);
  if (!cursor.snapshot) return frame;
  if (keyspace_.damaged()) throw lmdb_store::DamagedData("a snapshot would lack the damaged keys");
  const int64_t start_ns = monotonic_ns();
  frame.snapshot_keys =
      capture_.add_snapshot(*frame.next.snapshot, kDatabases, slots, kFrameSnapshotBytes, frame.snapshot);
  frame.snapshot_us = static_cast<uint64_t>(monotonic_ns() - start_ns) / 1000;
  if (frame.next.snapshot->database >= kDatabases) frame.next.snapshot.reset();
  return frame;
}

FeedStats ChangeFeed::stats(int64_t now_ms) const {
  const auto age = [now_ms](int64_t time_ms) { return time_ms == 0 ? 0 : std::max<int64_t>(now_ms - time_ms, 0); };
  FeedStats stats{.buffer_bytes = buffer_.bytes(),
                  .standby = control_.target.role == TargetState::Role::kStandby,
                  .loading = control_.target.loading};
  if (stats.standby) stats.standby_lag_ms = age(control_.target.source_time_ms);
  for (const Subscriber& subscriber : control_.subscribers) {
    stats.subscribers += subscriber.expires_ms > now_ms;
    if (subscriber.name != kArchiveSubscriber) continue;
    stats.archived = true;
    stats.archive_lag_ms = age(subscriber.acknowledged_ms);
  }
  return stats;
}

}  // namespace capstan::backup
