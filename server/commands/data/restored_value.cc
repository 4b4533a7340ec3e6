#include "server/commands/data/restored_value.h"

#include "server/commands/data/list_ends.h"
#include "server/commands/data/sorted_set.h"

namespace capstan {
namespace {

StreamId from_rdb(rdb::EntryId id) { return {id.ms, id.sequence}; }

}  // namespace

RestoredValue::RestoredValue(Call& call, const rdb::Payload& payload) : call_(call) {
  rdb::Input in(payload.body, call.max_string_bytes);
  rdb::read_value(in, rdb::Type{in.byte()}, payload.version, *this);
  rdb::require(in.at_end(), "more data follows the value");
  rdb::require(is_stream() || !texts_.empty() || !elements_.empty(), "the collection is empty");
}

// Compression and shared field names let a small payload stand for a huge value.
void RestoredValue::charge(size_t bytes) {
  constexpr uint64_t kBytesPerItem = 64;
  decoded_bytes_ += bytes + kBytesPerItem;
  rdb::require(decoded_bytes_ / 4 <= call_.max_string_bytes,
               "the value expands to over 4 times proto-max-bulk-len; use capstan-admin import");
}

std::string_view RestoredValue::keep(std::string_view bytes) {
  charge(bytes.size());
  return call_.eval().keep(bytes);
}

void RestoredValue::add(ElementKind kind, std::string_view id, std::string_view kept_value) {
  kind_ = kind;
  elements_.push_back({keep(id), kept_value});
  rdb::require(ids_.insert(elements_.back().id).second, "duplicate element");
}

void RestoredValue::on_list_item(std::string_view item) {
  kind_ = ElementKind::kPosition;
  texts_.push_back(keep(item));
}

void RestoredValue::on_hash_field(std::string_view field, std::string_view value) {
  add(ElementKind::kField, field, keep(value));
}

void RestoredValue::on_scored_member(std::string_view member, double score) {
  add(ElementKind::kScore, member, keep_score(call_, score));
}

void RestoredValue::on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) {
  entries_.push_back({from_rdb(id), fields.size()});
  for (const std::string_view field : fields) texts_.push_back(keep(field));
}

void RestoredValue::on_stream_counters(const rdb::StreamCounters& counters) {
  kind_ = ElementKind::kEntry;
  counters_ = counters;
}

void RestoredValue::on_stream_group(const rdb::Group& group) {
  constexpr size_t kMaxGroups = 1000;  // creating one reads all others
  rdb::require(groups_.size() < kMaxGroups, "over 1000 consumer groups; use capstan-admin import");
  charge(group.name.size());
  for (const rdb::Consumer& consumer : group.consumers) charge(group.name.size() + consumer.name.size());
  groups_.push_back(group);
}

void RestoredValue::on_unsupported(std::string_view what) {
  throw rdb::FormatError("Capstan does not support " + std::string(what));
}

void RestoredValue::store(const KeyRef& key) {
  if (kind_ == ElementKind::kString) return call_.eval().set_string(key, texts_.front());
  if (!elements_.empty()) return call_.eval().set_elements(key, kind_, elements_);
  call_.eval().remove(key);
  is_stream() ? store_stream(key) : push_elements(call_, key, 0, ListEnd::kRight, texts_);
}

void RestoredValue::store_stream(const KeyRef& key) {
  for (const rdb::Group& restored : groups_) {
    Stream stream(call_.eval(), key);
    ConsumerGroup::Position position{from_rdb(restored.last_delivered), std::nullopt};
    if (restored.entries_read >= 0) position.entries_read = restored.entries_read;
    ConsumerGroup group = ConsumerGroup::create(stream, restored.name, position);
    for (const rdb::Consumer& consumer : restored.consumers) restore_consumer(group, consumer);
    stream.commit();
  }
  Stream stream(call_.eval(), key);
  std::span<const std::string_view> fields = texts_;
  for (const Entry& entry : entries_) {
    stream.append(entry.id, fields.first(entry.texts));
    fields = fields.subspan(entry.texts);
  }
  stream.set_last_id(from_rdb(counters_.last_id));
  stream.set_max_deleted_id(from_rdb(counters_.max_deleted_id));
  stream.set_entries_added(counters_.entries_added);
  stream.commit();
}

void restore_consumer(ConsumerGroup& group, const rdb::Consumer& restored) {
  std::optional<StreamConsumer> consumer = group.find_consumer(restored.name);
  if (!consumer) consumer = group.new_consumer(restored.name);
  consumer->seen_ms = restored.seen_ms;
  for (const rdb::Delivery& delivery : restored.pending) {
    const StreamId id = from_rdb(delivery.id);
    group.set_pending({id, consumer->number, delivery.time_ms, delivery.count}, group.find_pending(id));
  }
  group.save(*consumer);
}

}  // namespace capstan
