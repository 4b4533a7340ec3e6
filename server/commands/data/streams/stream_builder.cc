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

rdb::Steps StreamBuilder::add_group(const rdb::Group& group) {
  ConsumerGroupState stored{.number = groups_++, .position = {from_rdb(group.last_delivered), std::nullopt}};
  if (group.entries_read >= 0) stored.position.entries_read = group.entries_read;
  const auto prefix = [&stored](StreamSection section) { return StreamKey(section).with(stored.number); };
  for (const rdb::Consumer& consumer : group.consumers) {
    const uint64_t number = stored.next_consumer++;
    output_(
        {prefix(StreamSection::kConsumers).with_name(consumer.name), encode_consumer(number, consumer.seen_ms).view()});
    if (indexed_ && !consumer.pending.empty())
      output_({prefix(StreamSection::kConsumerNames).with(number).view(), consumer.name});
    for (const rdb::Delivery& delivery : consumer.pending) {
      const StreamId id = from_rdb(delivery.id);
      const Varints value = encode_pending({id, number, delivery.time_ms, delivery.count});
      output_({prefix(StreamSection::kPending).with(id).view(), value.view()});
      output_({prefix(StreamSection::kPendingByConsumer).with(number).with(id).view(), value.view()});
      stored.highest_pending = std::max(stored.highest_pending, id);
      co_yield {};
    }
    co_yield {};
  }
  output_({StreamKey(StreamSection::kGroups).with_name(group.name), encode_group(stored).view()});
}

}  // namespace capstan
