// A group's pending entries in the order of their delivery times, for XREADGROUP with CLAIM.
//
// First deliveries go by ascending ID, so kPending has them in that order already, and they need no index. Only the
// others are in kPendingByTime: entries that were claimed, read again, released, restored or delivered late. The two
// sequences are merged.
#include "server/commands/data/streams/consumer_group.h"

namespace capstan {
namespace {

// Decodes the entry's ID and order from what follows the group in an id of kPendingByTime.
PendingEntry read_time_index_key(std::string_view bytes) {
  const auto take_number = [&bytes] {
    const uint64_t number = read_stream_number(bytes);
    bytes.remove_prefix(StreamKey().with(number).view().size());
    return number;
  };
  const uint64_t time = take_number();
  const uint64_t order = take_number();
  if (time == 0) return {.id = read_stream_id(bytes), .consumer = kNoConsumer, .order = order};
  return {.id = read_stream_id(bytes), .delivered_ms = static_cast<int64_t>(time - 1), .order = order};
}

}  // namespace

StreamKey time_index_key(uint64_t group, const PendingEntry& entry) {
  const uint64_t time = entry.is_released() ? 0 : static_cast<uint64_t>(entry.delivered_ms) + 1;
  return StreamKey(StreamSection::kPendingByTime).with(group).with(time).with(entry.order).with(entry.id);
}

// Keeps indexed_up_to abreast of a command that claims or reads many entries again, so that no CLAIM has to skip them.
void ConsumerGroup::pass_if_first_unindexed(StreamId id) {
  constexpr int kMostSkipped = 8;
  int left = kMostSkipped;
  scan_ids(prefix(StreamSection::kPending), {*stored_.indexed_up_to.next(), id},
           [&](StreamId found, std::string_view value) {
             if (found != id && decode_pending(found, value).order == 0) return false;
             stored_.indexed_up_to = found;
             return --left > 0;
           });
}

void ConsumerGroup::reconsider_ids_after(StreamId last) {
  if (stored_.indexed_up_to <= last) return;
  stored_.indexed_up_to = last;
  save();
}

// Moves indexed_up_to past the pending IDs that have no entry, so that later commands need not read them. It stops at
// the stream's last ID, because only the IDs up to there can never get an entry again.
std::optional<PendingEntry> ConsumerGroup::first_unindexed() {
  StreamId& passed = stored_.indexed_up_to;
  if (passed >= stored_.highest_pending || stream_->length() == 0) return std::nullopt;
  const StreamId end = std::min(stored_.highest_pending, stream_->last_id());
  while (passed < end) {
    std::optional<PendingEntry> found;
    const StreamInterval rest{std::max(*passed.next(), stream_->first_entry_id())};
    scan_ids(prefix(StreamSection::kPending), rest, [&](StreamId id, std::string_view value) {
      if (const PendingEntry entry = decode_pending(id, value); entry.order == 0) found = entry;
      return !found;
    });
    if (found && stream_->find(found->id)) {
      passed = *found->id.previous();
      return found;
    }
    passed = found ? std::min(found->id, end) : end;
  }
  return std::nullopt;
}

std::optional<ConsumerGroup::IndexedEntry> ConsumerGroup::first_indexed() {
  if (stored_.last_order == 0 || stream_->length() == 0) return std::nullopt;
  const StreamKey section = prefix(StreamSection::kPendingByTime);
  const StreamId first_entry = stream_->first_entry_id();
  if (time_cursor_.view().empty()) time_cursor_ = section;
  for (;;) {
    std::optional<IndexedEntry> found;
    elements().scan(time_cursor_, section.end(), [&](const Element& element) {
      const PendingEntry entry = read_time_index_key(element.id.substr(section.view().size()));
      if (entry.id >= first_entry) found = {entry, read_stream_id(element.value)};
      return !found;
    });
    if (!found) return std::nullopt;
    // A standby of an earlier release leaves elements behind when it takes over.
    const std::optional<PendingEntry> pending = find_pending(found->entry.id);
    if (pending && pending->order == found->entry.order && stream_->find(pending->id))
      return IndexedEntry{*pending, found->highest_pending};
    time_cursor_ = time_index_key(stored_.number, found->entry).end();
  }
}

std::vector<PendingEntry> ConsumerGroup::take_idle(int64_t delivered_by_ms, uint64_t limit) {
  std::vector<PendingEntry> taken;
  const auto first_plain = [this] {
    const bool any = pending_count() != elements().count(prefix(StreamSection::kPendingByTime));
    return any ? first_unindexed() : std::nullopt;
  };
  std::optional<PendingEntry> plain = first_plain();
  std::optional<IndexedEntry> indexed = first_indexed();
  while (taken.size() < limit && (plain || indexed)) {
    const bool plain_first =
        plain && (!indexed || std::pair(plain->delivered_ms, plain->id) <=
                                  std::pair(indexed->entry.delivered_ms, indexed->highest_pending));
    const PendingEntry& oldest = plain_first ? *plain : indexed->entry;
    if (oldest.delivered_ms > delivered_by_ms) break;
    taken.push_back(oldest);
    if (plain_first) {
      stored_.indexed_up_to = oldest.id;
      plain = first_unindexed();
    } else {
      time_cursor_ = time_index_key(stored_.number, oldest).end();
      indexed = first_indexed();
    }
  }
  return taken;
}

std::optional<int64_t> ConsumerGroup::oldest_delivery_ms() {
  const std::vector<PendingEntry> oldest = ConsumerGroup(*this).take_idle(INT64_MAX, 1);
  return oldest.empty() ? std::nullopt : std::optional(oldest.front().delivered_ms);
}

std::vector<PendingEntry> ConsumerGroup::released(uint64_t after_order, uint64_t limit) {
  std::vector<PendingEntry> found;
  const StreamKey section = prefix(StreamSection::kPendingByTime);
  const StreamKey without_time = section.with(uint64_t{0});
  elements().scan(without_time.with(after_order).end(), without_time.end(), [&](const Element& element) {
    found.push_back(read_time_index_key(element.id.substr(section.view().size())));
    return found.size() < limit;
  });
  return found;
}

}  // namespace capstan
