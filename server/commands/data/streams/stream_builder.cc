#include "server/commands/data/streams/stream_builder.h"

namespace capstan {

// Returns the number of the list, or 0 if the entry must contain its names.
size_t StreamBuilder::share_names(const std::string& names) {
  const auto index = static_cast<size_t>(std::ranges::find(name_lists_, names) - name_lists_.begin());
  if (index < name_lists_.size()) return index + 1;
  if (index == kMaxNameLists || names.size() > kMaxNameListBytes) return 0;
  name_lists_.push_back(names);
  output_({StreamKey(StreamSection::kFieldNames).with(index + 1).view(), names});
  return index + 1;
}

void StreamBuilder::add_entry(StreamId id, std::span<const std::string_view> fields) {
  std::string bytes;
  encode_field_names(fields, bytes);
  encode_entry(share_names(bytes), fields, bytes);
  output_({StreamKey(id).view(), bytes});
  ++length_;
}

void StreamBuilder::add_counters(const rdb::StreamCounters& counters) {
  output_({StreamKey(StreamSection::kRemovedCount).view(), StreamKey().with(counters.entries_added - length_).view()});
  output_({StreamKey(StreamSection::kLastId).view(), StreamKey(from_rdb(counters.last_id)).view()});
  output_({StreamKey(StreamSection::kMaxDeletedId).view(), StreamKey(from_rdb(counters.max_deleted_id)).view()});
}

void StreamBuilder::add_pending(ConsumerGroupState& group, const PendingEntry& entry) {
  const Varints value = encode_pending(entry);
  output_({StreamKey(StreamSection::kPending).with(group.number).with(entry.id).view(), value.view()});
  const StreamKey owner = StreamKey(StreamSection::kPendingByConsumer).with(group.number).with(entry.consumer);
  output_({owner.with(entry.id).view(), value.view()});
  group.highest_pending = std::max(group.highest_pending, entry.id);
  output_({time_index_key(group.number, entry).view(), StreamKey(entry.id).view()});
  group.last_order = entry.order;
  group.indexed_up_to = group.highest_pending;
}

rdb::Steps StreamBuilder::add_group(const rdb::Group& group) {
  ConsumerGroupState stored{.number = groups_++, .position = {from_rdb(group.last_delivered), std::nullopt}};
  if (group.entries_read >= 0) stored.position.entries_read = group.entries_read;
  const auto prefix = [&stored](StreamSection section) { return StreamKey(section).with(stored.number); };
  for (const rdb::Consumer& consumer : group.consumers) {
    const uint64_t number = stored.next_consumer++;
    output_({prefix(StreamSection::kConsumers).with_name(consumer.name),
             encode_consumer(number, consumer.seen_ms, consumer.active_ms).view()});
    if (!consumer.pending.empty()) output_({prefix(StreamSection::kConsumerNames).with(number).view(), consumer.name});
    for (const rdb::Delivery& delivery : consumer.pending) {
      add_pending(stored, {from_rdb(delivery.id), number, delivery.time_ms, delivery.count, 1});
      co_yield {};
    }
    co_yield {};
  }
  for (const rdb::Delivery& delivery : group.released) {
    add_pending(stored, {from_rdb(delivery.id), kNoConsumer, 0, delivery.count, stored.last_order + 1});
    co_yield {};
  }
  output_({StreamKey(StreamSection::kGroups).with_name(group.name), encode_group(stored).view()});
}

void StreamBuilder::add_producer(const rdb::Producer& producer) {
  const auto put = [this](std::string_view id, std::string_view value) { output_({id, value}); };
  StreamId newest;
  for (const rdb::IdempotencyRecord& record : producer.records) {
    put_idempotency_record(producer.name, record.message, from_rdb(record.entry), put);
    newest = std::max(newest, from_rdb(record.entry));
  }
  put_producer(producer.name, newest, put);
  has_producers_ = true;
}

void StreamBuilder::add_idempotency_state(const rdb::IdempotencyState& state) {
  if (!has_producers_ && state == rdb::IdempotencyState()) return;
  output_({StreamKey(StreamSection::kIdempotencyState).view(), encode_idempotency_state(state).view()});
}

}  // namespace capstan
