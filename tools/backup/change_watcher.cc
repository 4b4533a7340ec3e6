#include "tools/backup/change_watcher.h"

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

WatchCursor::WatchCursor(SlotTable table, const std::vector<Frame>& frames) : table_(std::move(table)) {
  for (const Frame& frame : frames) set(frame.shard, frame.next.clock, frame.next.newest_ms);
}

WatchCursor::WatchCursor(const SlotTable& current, const std::string& text) {
  std::string bytes;
  const bool decoded = absl::WebSafeBase64Unescape(text, &bytes);
  Decoder in(bytes);
  const uint8_t version = in.u8();
  const uint32_t checksum = in.u32();
  const std::string_view entries = in.rest();
  if (!decoded || !in.ok() || version != kCursorVersion || checksum != cursor_checksum(entries))
    throw std::runtime_error("the cursor is malformed or incomplete");
  std::vector<SlotTable::Range> ranges;
  for (in = Decoder(entries); in.remaining() > 0;) {
    const auto shard = static_cast<ShardId>(in.varint());
    ranges.push_back({shard, {static_cast<Slot>(in.varint()), static_cast<Slot>(in.varint())}});
    shards_[shard].cursor = FeedCursor::decode(in);
  }
  const Result<SlotTable> table = SlotTable::from_ranges(SlotTable::kFirstEpoch, std::move(ranges));
  if (!in.done() || !table || (!is_resharded(current) && table->ranges() != current.ranges()))
    throw std::runtime_error("the cursor belongs to a different cluster");
  table_ = *table;
  for (const auto& [shard, entry] : shards_) set(shard, entry.cursor.clock, entry.cursor.newest_ms);
}

void WatchCursor::set(ShardId shard, const Clock& clock, int64_t newest_ms) {
  Entry& entry = shards_[shard];
  entry.cursor = {clock, std::nullopt, newest_ms};
  entry.bytes.clear();
  Encoder out(entry.bytes);
  out.varint(shard);
  out.varint(table_.slots_of(shard).first);
  out.varint(table_.slots_of(shard).end);
  entry.cursor.encode(out);
}

void WatchCursor::cross(const Handover& handover) {
  table_ = handover.apply(table_);
  if (handover.merges) shards_.erase(handover.source);
  if (handover.starts_feed()) shards_[handover.target].cursor = handover.target_cursor();
  for (const auto& [shard, entry] : shards_) set(shard, entry.cursor.clock, entry.cursor.newest_ms);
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
  if (found == progress_.end()) return false;
  const Progress& progress = found->second;
  return progress.merge ? progress.merge->ends_feed() : progress.was_caught_up && progress.bulk_writes.empty();
}

// The source of a merge may not even have been split off yet, so its target depends on all shards.
std::vector<ShardId> ChangeWatcher::shards_behind() const {
  std::vector<ShardId> shards = cursor_.table().ids();
  const auto waits_for_source = [](const auto& each) { return each.second.merge && !each.second.merge->ends_feed(); };
  if (std::ranges::none_of(progress_, waits_for_source))
    std::erase_if(shards, [this](ShardId shard) { return has_reached_present(shard); });
  return shards;
}

bool ChangeWatcher::waits_for_merge(ShardId shard) const {
  const auto own = progress_.find(shard);
  if (own == progress_.end() || !own->second.merge) return false;
  const auto source = progress_.find(own->second.merge->source);
  return source == own || source == progress_.end() || !source->second.merge || !source->second.merge->ends_feed();
}

// A cursor among repeated transactions may already have the table after the handover.
bool ChangeWatcher::try_crossing(ShardId shard, const Handover& handover) {
  const SlotRange own = cursor_.table().slots_of(shard);
  if (!handover.ends_feed() && own.contains(handover.slots.first) == handover.merges) return true;
  if (handover.merges) {
    progress_[shard].merge = handover;
    if (waits_for_merge(shard)) return false;
    progress_[shard].merge.reset();
    progress_.erase(handover.source);
  }
  cursor_.cross(handover);
  return true;
}

// After a failover a frame may repeat transactions, whose values supersede those of the new ones before them. The
// cursor stays until the last repetition, so that a reader who resumes from it gets them all again.
bool ChangeWatcher::poll(ShardId shard, const Sink& sink) {
  if (!cursor_.table().contains(shard) || waits_for_merge(shard)) return true;
  const Frame frame = source_.read(shard, cursor_.of(shard));
  Progress& progress = progress_[shard];
  bool advanced = !progress.was_caught_up;
  Clock at = frame.from;
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) {
    const std::optional<Handover> handover = Handover::of(transaction);
    if (handover && !cursor_.of(shard).clock.covers(transaction.dot) && !try_crossing(shard, *handover)) return false;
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
