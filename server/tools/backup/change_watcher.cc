#include "server/tools/backup/change_watcher.h"

#include <absl/strings/escaping.h>

#include <algorithm>

#include "base/clock.h"
#include "base/hash.h"

namespace capstan::backup {
namespace {

constexpr uint8_t kCursorVersion = 1;

uint32_t cursor_checksum(std::string_view bytes) { return static_cast<uint32_t>(hash64(bytes)); }

bool changes_user_key(std::string_view changes, std::string_view name) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (change.database < kUserDatabases && change.key == name) return true;
  }
  return false;
}

}  // namespace

WatchCursor::WatchCursor(const SlotTable& table) {
  for (const auto& [shard, slots] : table.ranges()) shards_[shard].slots = slots;
}

WatchCursor::WatchCursor(const SlotTable& table, const std::string& text) : WatchCursor(table) {
  std::string bytes;
  const bool decoded = absl::WebSafeBase64Unescape(text, &bytes);
  Decoder in(bytes);
  const uint8_t version = in.u8();
  const uint32_t checksum = in.u32();
  const std::string_view entries = in.rest();
  if (!decoded || !in.ok() || version != kCursorVersion || checksum != cursor_checksum(entries))
    throw std::runtime_error("the cursor is malformed or incomplete");
  in = Decoder(entries);
  for (const ShardId shard : table.ids()) {
    const SlotRange& slots = shards_[shard].slots;
    if (in.varint() != shard || in.varint() != slots.first || in.varint() != slots.end) in.fail();
    const FeedCursor cursor = FeedCursor::decode(in);
    set(shard, cursor.clock, cursor.newest_ms);
  }
  if (!in.done()) throw std::runtime_error("the cursor belongs to a different cluster");
}

void WatchCursor::set(ShardId shard, const Clock& clock, int64_t newest_ms) {
  Entry& entry = shards_[shard];
  entry.cursor = {clock, std::nullopt, newest_ms};
  entry.bytes.clear();
  Encoder out(entry.bytes);
  out.varint(shard);
  out.varint(entry.slots.first);
  out.varint(entry.slots.end);
  entry.cursor.encode(out);
}

std::string WatchCursor::text() const {
  std::string entries;
  for (const auto& [shard, entry] : shards_) entries += entry.bytes;
  std::string bytes;
  Encoder out(bytes);
  out.u8(kCursorVersion);
  out.u32(cursor_checksum(entries));
  out.raw(entries);
  return absl::WebSafeBase64Escape(bytes);
}

// From its commit on, each record of a bulk write changes both its key and its staging key. The last removes the
// latter.
bool ChangeWatcher::Progress::note_bulk_writes(std::string_view changes) {
  if (was_caught_up && bulk_writes.empty()) return false;
  bool advanced = false;
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (change.database != kBulkDatabase) continue;
    if (change.type == Change::Type::kClear) bulk_writes.clear();
    advanced |= bulk_writes.contains(change.key);
    if (change.type == Change::Type::kReplace) bulk_writes.erase(std::string(change.key));
    if (!was_caught_up && !change.body.empty() && changes_user_key(changes, change.key))
      bulk_writes.emplace(change.key);
  }
  return advanced;
}

bool ChangeWatcher::has_reached_present(ShardId shard) const {
  const auto found = progress_.find(shard);
  return found != progress_.end() && found->second.was_caught_up && found->second.bulk_writes.empty();
}

// After a failover a frame may repeat transactions, whose values supersede those of the new ones before them. The
// cursor stays until the last repetition, so that a reader who resumes from it gets them all again.
bool ChangeWatcher::poll(ShardId shard, const Sink& sink) {
  const Frame frame = source_.read(shard, cursor_.of(shard));
  Progress& progress = progress_[shard];
  bool advanced = !progress.was_caught_up;
  Clock at = frame.from;
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) {
    at.set(transaction.dot.log, transaction.dot.number);
    if (at.covers(cursor_.of(shard).clock)) cursor_.set(shard, at, frame.next.newest_ms);
    sink(shard, transaction);
    advanced |= progress.note_bulk_writes(transaction.changes);
  }
  if (!in.ok()) throw std::runtime_error("the change feed is malformed");
  cursor_.set(shard, frame.next.clock, frame.next.newest_ms);
  time_ms_ = std::max(time_ms_, frame.time_ms);
  progress.was_caught_up |= frame.caught_up;
  if (advanced || progress.bulk_writes.empty()) progress.advanced_ms = monotonic_ms();
  if (frame.caught_up) progress.stalled_ms = monotonic_ms() - progress.advanced_ms;
  return frame.caught_up;
}

}  // namespace capstan::backup
