#include "server/commands/data/streams/consumer_group.h"

#include <absl/container/flat_hash_set.h>

#include <utility>

#include "base/hash.h"

namespace capstan {
namespace {

RankRange ranks_of_ids(StreamElements& elements, const StreamKey& section, const StreamInterval& interval) {
  return elements.ranks(section.with(interval.first), section.with(interval.last).end());
}

StreamConsumer decode_consumer(std::string_view name, std::string_view value) {
  Decoder in(value);
  StreamConsumer consumer{std::string(name), in.varint(), static_cast<int64_t>(in.varint())};
  consumer.active_ms = in.done() ? consumer.seen_ms : static_cast<int64_t>(in.varint() - 1);
  return consumer;
}

// `element` is in kPendingByConsumer.
void visit_pending_twins(const Element& element, absl::FunctionRef<void(const StreamKey&)> visit) {
  const uint64_t group = read_stream_number(element.id.substr(1));
  PendingEntry entry = decode_pending({}, element.value);
  const StreamKey owner = StreamKey(StreamSection::kPendingByConsumer).with(group).with(entry.consumer);
  entry.id = read_stream_id(element.id.substr(owner.view().size()));
  visit(StreamKey(StreamSection::kPending).with(group).with(entry.id));
  if (entry.order != 0) visit(time_index_key(group, entry));
}

// Whether XDEL may have removed an entry at or after this ID, from a stream that is not empty now.
bool has_gap_from(Stream& stream, StreamId id) {
  const StreamId deleted = stream.max_deleted_id();
  return deleted != StreamId() && deleted >= id && stream.length() > 0;
}

// The number of entries ever added up to this ID, in the cases in which Redis reports it.
std::optional<uint64_t> entries_up_to(Stream& stream, StreamId id) {
  if (stream.entries_added() == 0) return 0;
  if (id > stream.last_id()) return std::nullopt;
  if (id == stream.last_id() || stream.length() == 0) return stream.entries_added();
  const StreamId first = stream.first_entry_id();
  if (id > first || has_gap_from(stream, first) || (id != StreamId() && id < stream.max_deleted_id()))
    return std::nullopt;
  return stream.entries_removed() + (id == first ? 1 : 0);
}

}  // namespace

// --- values

void Varints::add(std::initializer_list<uint64_t> numbers) {
  CHECK(size_ + numbers.size() * kMaxVarintBytes <= sizeof bytes_);
  char* end = bytes_ + size_;
  for (const uint64_t number : numbers) end = store_varint(end, number);
  size_ = static_cast<size_t>(end - bytes_);
}

Varints encode_group(const ConsumerGroupState& group) {
  const auto& [last, read] = group.position;
  Varints value{group.number, last.ms, last.sequence, read ? *read + 1 : 0};
  value.add({group.next_consumer, group.highest_pending.ms, group.highest_pending.sequence});
  if (group.last_order != 0) value.add({group.last_order, group.indexed_up_to.ms, group.indexed_up_to.sequence});
  return value;
}

Varints encode_consumer(uint64_t number, int64_t seen_ms, int64_t active_ms) {
  Varints value{number, static_cast<uint64_t>(seen_ms)};
  if (active_ms != seen_ms) value.add({static_cast<uint64_t>(active_ms) + 1});
  return value;
}

Varints encode_pending(const PendingEntry& entry) {
  Varints value{entry.consumer, static_cast<uint64_t>(entry.delivered_ms), entry.deliveries};
  if (entry.order != 0) value.add({entry.order});
  return value;
}

PendingEntry decode_pending(StreamId id, std::string_view value) {
  Decoder in(value);
  return {id, in.varint(), static_cast<int64_t>(in.varint()), in.varint(), in.done() ? 0 : in.varint()};
}

// --- the group

void ConsumerGroup::load(std::string_view value) {
  Decoder in(value);
  stored_.number = in.varint();
  stored_.position.last_delivered = {in.varint(), in.varint()};
  if (const uint64_t read = in.varint(); read != 0) stored_.position.entries_read = read - 1;
  stored_.next_consumer = in.varint();
  stored_.highest_pending = {in.varint(), in.varint()};
  if (in.done()) return;
  stored_.last_order = in.varint();
  stored_.indexed_up_to = {in.varint(), in.varint()};
}

void ConsumerGroup::save() {
  stream_->keep_last_id();
  elements().put(element_id_, encode_group(stored_).view());
}

void ConsumerGroup::resume(const Progress& progress) {
  const uint64_t next_consumer = stored_.next_consumer;  // every run creates a new consumer again
  stored_ = progress.state;
  stored_.next_consumer = next_consumer;
  time_cursor_ = progress.time_cursor;
  marks_ = progress.marks;
  has_set_pending_ = progress.has_set_pending;
}

std::optional<ConsumerGroup> ConsumerGroup::find(Stream& stream, std::string_view name) {
  ConsumerGroup group(stream, StreamKey(StreamSection::kGroups).with_name(name));
  const std::optional<std::string_view> value = stream.elements().find(group.element_id_);
  if (!value) return std::nullopt;
  group.load(*value);
  return group;
}

std::vector<ConsumerGroup> ConsumerGroup::all(Stream& stream, Slice slice) {
  std::vector<ConsumerGroup> groups;
  const RankRange ranks = stream.elements().ranks(StreamKey(StreamSection::kGroups));
  stream.elements().for_each(part_of(ranks, slice), [&](const Element& element) {
    groups.emplace_back(ConsumerGroup(stream, std::string(element.id))).load(element.value);
  });
  return groups;
}

// The counter is stored once there are too many groups to read them all.
uint64_t ConsumerGroup::take_group_number(Stream& stream) {
  constexpr uint64_t kFewGroups = 16;
  const StreamKey counter(StreamSection::kNextGroup);
  uint64_t number = 0;
  if (const std::optional<std::string_view> stored = stream.elements().find(counter.view())) {
    number = read_stream_number(*stored);
  } else {
    for (const ConsumerGroup& other : all(stream)) number = std::max(number, other.stored_.number + 1);
    if (number < kFewGroups) return number;
  }
  stream.elements().put(counter.view(), StreamKey().with(number + 1).view());
  return number;
}

ConsumerGroup ConsumerGroup::create(Stream& stream, std::string_view name, const Position& position) {
  ConsumerGroup group(stream, StreamKey(StreamSection::kGroups).with_name(name));
  group.stored_.number = take_group_number(stream);
  stream.create();
  group.set_position(position);
  return group;
}

void ConsumerGroup::destroy() {
  stream_->keep_existing();
  elements().remove(element_id_);
  for (const StreamSection section :
       {StreamSection::kConsumers, StreamSection::kUndelivered, StreamSection::kPending,
        StreamSection::kPendingByConsumer, StreamSection::kConsumerNames, StreamSection::kPendingByTime}) {
    elements().remove_ranks(elements().ranks(prefix(section)));
  }
}

void ConsumerGroup::set_position(const Position& position) {
  stored_.position = position;
  unmark_up_to(position.last_delivered);
  save();
}

std::optional<int64_t> ConsumerGroup::lag() {
  if (stream_->length() == 0) return 0;
  if (std::max(stored_.position.last_delivered, stream_->max_deleted_id()) < stream_->first_entry_id())
    return stream_->length();
  const bool counted = stored_.position.entries_read && !has_gap_from(*stream_, stored_.position.last_delivered);
  const std::optional<uint64_t> read =
      counted ? stored_.position.entries_read : entries_up_to(*stream_, stored_.position.last_delivered);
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

std::vector<StreamConsumer> ConsumerGroup::consumers(Slice slice) {
  std::vector<StreamConsumer> found;
  elements().for_each(part_of(elements().ranks(prefix(StreamSection::kConsumers)), slice), [&](const Element& element) {
    found.push_back(decode_consumer(element.id.substr(StreamKey::kNameOffset), element.value));
  });
  return found;
}

uint64_t ConsumerGroup::poll_id(std::string_view consumer) {
  return hash64(consumer, hash64(element_id_, hash64(elements().key().name, elements().key().database)));
}

void ConsumerGroup::note_poll(std::string_view name) {
  elements().evaluation().consumer_polls().note(poll_id(name), elements().evaluation().now_ms());
}

int64_t ConsumerGroup::last_seen_ms(const StreamConsumer& consumer) {
  return std::max(consumer.seen_ms, elements().evaluation().consumer_polls().last_ms(poll_id(consumer.name)));
}

// A name from the index takes two look-ups, so it first reads as many consumers as that would cost. The index lacks
// consumers whose entries an earlier release delivered, or that survived a concurrent DEL.
void ConsumerGroup::find_names(ConsumerNames& names) {
  constexpr uint64_t kConsumersPerName = 4;
  absl::flat_hash_set<uint64_t> missing(names.size());
  for (const auto& [number, name] : names) {
    if (number != kNoConsumer) missing.insert(number);
  }
  const auto read_consumers = [&](uint64_t limit) {
    if (missing.empty()) return;
    const StreamKey section = prefix(StreamSection::kConsumers);
    elements().scan(section, section.end(), [&](const Element& element) {
      const uint64_t number = Decoder(element.value).varint();
      if (missing.erase(number) != 0) names[number] = element.id.substr(StreamKey::kNameOffset);
      return !missing.empty() && --limit > 0;
    });
  };
  read_consumers(kConsumersPerName * missing.size());
  for (auto& [number, name] : names) {
    if (!missing.contains(number)) continue;
    name = elements().find(name_key(number).view()).value_or("");
    const std::optional<StreamConsumer> consumer = find_consumer(name);
    if (consumer && consumer->number == number) missing.erase(number);
  }
  read_consumers(UINT64_MAX);
}

ConsumerGroup::ConsumerNames ConsumerGroup::owner_names(std::span<const PendingEntry> entries) {
  ConsumerNames names;
  for (const PendingEntry& entry : entries) names.try_emplace(entry.consumer);
  find_names(names);
  return names;
}

// The entries of one owner end at the rank where those of the next begin.
std::map<std::string, uint64_t> ConsumerGroup::owners() {
  const StreamKey section = prefix(StreamSection::kPendingByConsumer);
  ConsumerNames names;
  absl::InlinedVector<uint64_t, 16> sizes;  // in the order of `names`
  uint64_t first = elements().rank(section);
  elements().for_each_number(section, [&](uint64_t number) {
    if (number == kNoConsumer) return;
    const uint64_t end = elements().rank(section.with(number).end());
    names.try_emplace(names.end(), number);
    sizes.push_back(end - std::exchange(first, end));
  });
  find_names(names);
  std::map<std::string, uint64_t> counts;
  for (size_t i = 0; auto& [number, name] : names) counts.emplace(std::move(name), sizes[i++]);
  return counts;
}

void ConsumerGroup::save(const StreamConsumer& consumer) {
  const StreamKey index = name_key(consumer.number);
  if (has_set_pending_ && elements().find(index.view()) != consumer.name) elements().put(index.view(), consumer.name);
  elements().put(prefix(StreamSection::kConsumers).with_name(consumer.name),
                 encode_consumer(consumer.number, consumer.seen_ms, consumer.active_ms).view());
  save();
}

uint64_t ConsumerGroup::remove_consumer(const StreamConsumer& consumer) {
  elements().remove_ranks(elements().ranks(consumer_prefix(consumer.number)), visit_pending_twins);
  elements().remove(prefix(StreamSection::kConsumers).with_name(consumer.name));
  const StreamKey index = name_key(consumer.number);
  if (elements().find(index.view())) elements().remove(index.view());
  return pending_count(consumer);
}

// --- pending entries

uint64_t ConsumerGroup::pending_count(const StreamInterval& interval) {
  return ranks_of_ids(elements(), prefix(StreamSection::kPending), interval).count;
}

StreamInterval ConsumerGroup::pending_bounds() {
  const StreamKey section = prefix(StreamSection::kPending);
  const StreamId first = first_id(section, {}).value();
  return {first, read_stream_id(elements().at(elements().rank(section.end()) - 1).id.substr(section.view().size()))};
}

std::optional<PendingEntry> ConsumerGroup::find_pending(StreamId id) {
  if (id > stored_.highest_pending) return std::nullopt;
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
    if (entry.is_released() || entry.delivered_ms <= filter.delivered_by_ms) found.push_back(entry);
    return found.size() < filter.limit;
  });
  return found;
}

void ConsumerGroup::set_pending(PendingEntry entry, const std::optional<PendingEntry>& before) {
  Evaluation& evaluation = elements().evaluation();
  if (before && before->consumer != entry.consumer)
    elements().remove(consumer_prefix(before->consumer).with(entry.id).view());
  if (before && before->order != 0) elements().remove(time_index_key(stored_.number, *before).view());
  const bool in_id_order = entry.id > stored_.highest_pending && entry.delivered_ms == evaluation.now_ms();
  const bool all_indexed = stored_.indexed_up_to == stored_.highest_pending;
  stored_.highest_pending = std::max(stored_.highest_pending, entry.id);
  entry.order = 0;
  if (!in_id_order) {
    entry.order = ++stored_.last_order;
    elements().put(time_index_key(stored_.number, entry).view(), StreamKey(stored_.highest_pending).view());
    if (all_indexed) stored_.indexed_up_to = stored_.highest_pending;
    if (entry.id > stored_.indexed_up_to) pass_if_first_unindexed(entry.id);
  }
  const Varints value = encode_pending(entry);
  for (const StreamKey& section : {prefix(StreamSection::kPending), consumer_prefix(entry.consumer)})
    elements().put(section.with(entry.id).view(), value.view());
  has_set_pending_ = true;
}

void ConsumerGroup::remove_pending(const PendingEntry& entry) {
  elements().remove(prefix(StreamSection::kPending).with(entry.id).view());
  elements().remove(consumer_prefix(entry.consumer).with(entry.id).view());
  if (entry.order != 0) elements().remove(time_index_key(stored_.number, entry).view());
}

// --- delivery

void ConsumerGroup::unmark_undelivered(Stream& stream, const StreamInterval& interval) {
  StreamElements& elements = stream.elements();
  if (!stream.has_groups() || !elements.evaluation().dependencies().replicated()) return;
  const StreamKey section(StreamSection::kUndelivered);
  elements.for_each_number(
      section, [&](uint64_t group) { elements.remove_ranks(ranks_of_ids(elements, section.with(group), interval)); });
}

void ConsumerGroup::unmark_up_to(StreamId last) {
  if (!elements().evaluation().dependencies().replicated() || last < marks_.first) return;
  elements().remove_ranks(ranks_of_ids(elements(), prefix(StreamSection::kUndelivered), {marks_.first, last}));
  marks_ = StreamInterval::after(last);
}

uint64_t ConsumerGroup::marked_count(const StreamInterval& interval) {
  return ranks_of_ids(elements(), prefix(StreamSection::kUndelivered), interval).count;
}

ConsumerGroup::Ids ConsumerGroup::marked(const StreamInterval& interval) {
  Ids ids;
  scan_ids(prefix(StreamSection::kUndelivered), interval, [&](StreamId id, std::string_view) {
    ids.push_back(id);
    return true;
  });
  return ids;
}

uint64_t ConsumerGroup::deliverable() {
  const StreamId last = stored_.position.last_delivered;
  return stream_->ranks(StreamInterval::after(last)).count + marked_count({{}, last});
}

bool ConsumerGroup::may_deliver_pending() {
  const StreamId last = stored_.position.last_delivered;
  return pending_count(StreamInterval::after(last)) > 0 || marked_count({{}, last}) > 0;
}

ConsumerGroup::Ids ConsumerGroup::deliver_late_entries(uint64_t limit,
                                                       absl::FunctionRef<void(const StreamEntry&)> visit) {
  Ids ids;
  if (!elements().evaluation().dependencies().replicated()) return ids;
  for (StreamInterval rest = marks_; ids.size() < limit;) {
    const std::optional<StreamId> id = first_id(prefix(StreamSection::kUndelivered), rest);
    if (!id || *id > stored_.position.last_delivered) break;
    rest = StreamInterval::after(*id);
    const std::optional<StreamEntry> entry = stream_->find(*id);
    if (!entry) continue;
    visit(*entry);
    ids.push_back(*id);
  }
  if (stored_.position.entries_read) *stored_.position.entries_read += ids.size();
  return ids;
}

ConsumerGroup::Ids ConsumerGroup::deliver(uint64_t limit, absl::FunctionRef<void(const StreamEntry&)> visit) {
  Ids ids = deliver_late_entries(limit, visit);
  const size_t late = ids.size();
  stream_->for_each(StreamInterval::after(stored_.position.last_delivered), limit - late,
                    [&](const StreamEntry& entry) {
                      visit(entry);
                      ids.push_back(entry.id);
                    });
  for (const StreamId id : std::span(ids).subspan(late)) {
    const auto [last, read] = stored_.position;
    const bool counted = read && last >= stream_->first_entry_id() && !has_gap_from(*stream_, last);
    stored_.position = {id, counted ? *read + 1 : entries_up_to(*stream_, id)};
  }
  if (!ids.empty()) unmark_up_to(ids.back());
  return ids;
}

}  // namespace capstan
