#include "server/commands/data/consumer_group.h"

namespace capstan {
namespace {

template <size_t count>
void put_varints(StreamElements& elements, std::string_view id, const uint64_t (&numbers)[count]) {
  char bytes[count * kMaxVarintBytes];
  char* end = bytes;
  for (const uint64_t number : numbers) end = store_varint(end, number);
  elements.put(id, {bytes, static_cast<size_t>(end - bytes)});
}

StreamConsumer decode_consumer(std::string_view name, std::string_view value) {
  Decoder in(value);
  return {std::string(name), in.varint(), static_cast<int64_t>(in.varint())};
}

PendingEntry decode_pending(StreamId id, std::string_view value) {
  Decoder in(value);
  return {id, in.varint(), static_cast<int64_t>(in.varint()), in.varint()};
}

// Whether XDEL may have left a gap among the remaining entries, at or after this ID.
bool has_gap_from(Stream& stream, StreamId id) {
  const StreamId deleted = stream.max_deleted_id();
  return deleted != StreamId() && deleted >= id && stream.length() > 0 && deleted >= stream.first_entry_id();
}

// The number of entries ever added up to this ID, in the cases in which Redis reports it.
std::optional<uint64_t> entries_up_to(Stream& stream, StreamId id) {
  if (stream.entries_added() == 0) return 0;
  if (id > stream.last_id()) return std::nullopt;
  if (id == stream.last_id() || stream.length() == 0) return stream.entries_added();
  if (id > stream.first_entry_id() || has_gap_from(stream, {})) return std::nullopt;
  return stream.entries_removed() + (id == stream.first_entry_id() ? 1 : 0);
}

}  // namespace

// --- the group

void ConsumerGroup::load(std::string_view value) {
  Decoder in(value);
  number_ = in.varint();
  position_.last_delivered = {in.varint(), in.varint()};
  if (const uint64_t read = in.varint(); read != 0) position_.entries_read = read - 1;
  next_consumer_ = in.varint();
  highest_pending_ = {in.varint(), in.varint()};
}

void ConsumerGroup::save() {
  const auto& [last, read] = position_;
  put_varints(elements(), element_id_,
              {number_, last.ms, last.sequence, read ? *read + 1 : 0, next_consumer_, highest_pending_.ms,
               highest_pending_.sequence});
}

std::optional<ConsumerGroup> ConsumerGroup::find(Stream& stream, std::string_view name) {
  ConsumerGroup group(stream, StreamKey(StreamSection::kGroups).with_name(name));
  const std::optional<std::string_view> value = stream.elements().find(group.element_id_);
  if (!value) return std::nullopt;
  group.load(*value);
  return group;
}

std::vector<ConsumerGroup> ConsumerGroup::all(Stream& stream) {
  std::vector<ConsumerGroup> groups;
  const StreamKey section(StreamSection::kGroups);
  stream.elements().scan(section, section.end(), [&](const Element& element) {
    groups.emplace_back(ConsumerGroup(stream, std::string(element.id))).load(element.value);
    return true;
  });
  return groups;
}

ConsumerGroup ConsumerGroup::create(Stream& stream, std::string_view name, const Position& position) {
  ConsumerGroup group(stream, StreamKey(StreamSection::kGroups).with_name(name));
  for (const ConsumerGroup& other : all(stream)) group.number_ = std::max(group.number_, other.number_ + 1);
  stream.create();
  group.set_position(position);
  return group;
}

void ConsumerGroup::destroy() {
  elements().remove(element_id_);
  for (const StreamSection section : {StreamSection::kConsumers, StreamSection::kUndelivered, StreamSection::kPending,
                                      StreamSection::kPendingByConsumer}) {
    elements().remove_range(prefix(section), prefix(section).end());
  }
}

void ConsumerGroup::set_position(const Position& position) {
  position_ = position;
  unmark_undelivered({{}, position.last_delivered});
  save();
}

std::optional<int64_t> ConsumerGroup::lag() {
  if (stream_->entries_added() == 0) return 0;
  const bool counted = position_.entries_read && !has_gap_from(*stream_, position_.last_delivered);
  const std::optional<uint64_t> read =
      counted ? position_.entries_read : entries_up_to(*stream_, position_.last_delivered);
  return read ? std::optional(static_cast<int64_t>(stream_->entries_added() - *read)) : std::nullopt;
}

void ConsumerGroup::scan_ids(const StreamKey& section, const StreamInterval& interval,
                             absl::FunctionRef<bool(StreamId, std::string_view)> visit) {
  elements().scan(section.with(interval.first), section.with(interval.last).end(), [&](const Element& element) {
    return visit(read_stream_id(element.id.substr(section.view().size())), element.value);
  });
}

std::optional<StreamId> ConsumerGroup::first_id(const StreamKey& section, const StreamInterval& interval) {
  std::optional<StreamId> first;
  scan_ids(section, interval, [&](StreamId id, std::string_view) {
    first = id;
    return false;
  });
  return first;
}

// --- consumers

std::optional<StreamConsumer> ConsumerGroup::find_consumer(std::string_view name) {
  const std::optional<std::string_view> value = elements().find(prefix(StreamSection::kConsumers).with_name(name));
  return value ? std::optional(decode_consumer(name, *value)) : std::nullopt;
}

std::vector<StreamConsumer> ConsumerGroup::consumers() {
  std::vector<StreamConsumer> found;
  const StreamKey section = prefix(StreamSection::kConsumers);
  elements().scan(section, section.end(), [&](const Element& element) {
    found.push_back(decode_consumer(element.id.substr(StreamKey::kNameOffset), element.value));
    return true;
  });
  return found;
}

void ConsumerGroup::save(const StreamConsumer& consumer) {
  put_varints(elements(), prefix(StreamSection::kConsumers).with_name(consumer.name),
              {consumer.number, static_cast<uint64_t>(consumer.seen_ms)});
  save();
}

uint64_t ConsumerGroup::remove_consumer(const StreamConsumer& consumer) {
  uint64_t removed = 0;
  scan_ids(consumer_prefix(consumer.number), {}, [&](StreamId id, std::string_view) {
    remove_pending({id, consumer.number});
    ++removed;
    return true;
  });
  elements().remove(prefix(StreamSection::kConsumers).with_name(consumer.name));
  return removed;
}

// --- pending entries

StreamInterval ConsumerGroup::pending_bounds() {
  const StreamKey section = prefix(StreamSection::kPending);
  const auto id_at = [&](uint64_t rank) {
    return read_stream_id(elements().at(rank).id.substr(section.view().size()));
  };
  return {id_at(elements().rank(section)), id_at(elements().rank(section.end()) - 1)};
}

std::optional<PendingEntry> ConsumerGroup::find_pending(StreamId id) {
  if (id > highest_pending_) return std::nullopt;
  const std::optional<std::string_view> value = elements().find(prefix(StreamSection::kPending).with(id).view());
  return value ? std::optional(decode_pending(id, *value)) : std::nullopt;
}

std::vector<PendingEntry> ConsumerGroup::pending(const PendingFilter& filter) {
  std::vector<PendingEntry> found;
  if (filter.limit == 0) return found;
  const StreamKey section =
      filter.consumer ? consumer_prefix(filter.consumer->number) : prefix(StreamSection::kPending);
  scan_ids(section, filter.interval, [&](StreamId id, std::string_view value) {
    const PendingEntry entry = decode_pending(id, value);
    if (entry.delivered_ms <= filter.delivered_by_ms) found.push_back(entry);
    return found.size() < filter.limit;
  });
  return found;
}

void ConsumerGroup::set_pending(const PendingEntry& entry, const std::optional<PendingEntry>& before) {
  if (before && before->consumer != entry.consumer)
    elements().remove(consumer_prefix(before->consumer).with(entry.id).view());
  for (const StreamKey& section : {prefix(StreamSection::kPending), consumer_prefix(entry.consumer)}) {
    put_varints(elements(), section.with(entry.id).view(),
                {entry.consumer, static_cast<uint64_t>(entry.delivered_ms), entry.deliveries});
  }
  highest_pending_ = std::max(highest_pending_, entry.id);
}

void ConsumerGroup::remove_pending(const PendingEntry& entry) {
  elements().remove(prefix(StreamSection::kPending).with(entry.id).view());
  elements().remove(consumer_prefix(entry.consumer).with(entry.id).view());
}

// --- delivery

void ConsumerGroup::unmark_undelivered(const StreamInterval& interval) {
  if (!elements().evaluation().replicated()) return;
  const StreamKey marks = prefix(StreamSection::kUndelivered);
  elements().remove_range(marks.with(interval.first), marks.with(interval.last).end());
}

ConsumerGroup::Ids ConsumerGroup::deliver_late_entries(uint64_t limit,
                                                       absl::FunctionRef<void(const StreamEntry&)> visit) {
  Ids ids;
  if (!elements().evaluation().replicated()) return ids;
  for (StreamInterval rest; ids.size() < limit;) {
    const std::optional<StreamId> id = first_id(prefix(StreamSection::kUndelivered), rest);
    if (!id || *id > position_.last_delivered) break;
    rest = StreamInterval::after(*id);
    const std::optional<StreamEntry> entry = stream_->find(*id);
    if (!entry) continue;
    visit(*entry);
    ids.push_back(*id);
  }
  if (position_.entries_read) *position_.entries_read += ids.size();
  return ids;
}

ConsumerGroup::Ids ConsumerGroup::deliver(uint64_t limit, absl::FunctionRef<void(const StreamEntry&)> visit) {
  Ids ids = deliver_late_entries(limit, visit);
  const size_t late = ids.size();
  stream_->for_each(StreamInterval::after(position_.last_delivered), limit - late, [&](const StreamEntry& entry) {
    visit(entry);
    ids.push_back(entry.id);
  });
  for (const StreamId id : std::span(ids).subspan(late)) {
    const bool counted = position_.entries_read && !has_gap_from(*stream_, id);
    position_ = {id, counted ? *position_.entries_read + 1 : entries_up_to(*stream_, id)};
  }
  if (!ids.empty()) unmark_undelivered({{}, ids.back()});
  return ids;
}

}  // namespace capstan
