#include "server/commands/data/dump/value_dump.h"

#include "server/commands/data/streams/consumer_group.h"
#include "server/rdb/output.h"
#include "server/rdb/packed.h"

namespace capstan {
namespace {

constexpr uint64_t kElementsPerStep = 256;

rdb::EntryId to_rdb(StreamId id) { return {id.ms, id.sequence}; }

// Each method that takes a cursor returns the next one.
class ValueDumper {
 public:
  ValueDumper(Evaluation& evaluation, const KeyRef& key, size_t target_bytes, std::string& out)
      : evaluation_(evaluation), key_(key), target_bytes_(target_bytes), out_(out) {}

  Lookup dump_string() {
    const StringRead read = evaluation_.strings().get(key_);
    if (read.lookup != Lookup::kFound) return read.lookup;
    out_.type(rdb::Type::kString);
    out_.string(read.value);
    evaluation_.strings().release(read);
    return Lookup::kFound;
  }

  uint64_t dump_hash_or_set(bool is_hash, uint64_t size, uint64_t cursor) {
    constexpr uint64_t kElementsPerScan = 32;
    if (cursor == 0) write_header(is_hash ? rdb::Type::kHash : rdb::Type::kSet, size);
    do {
      cursor = evaluation_.collections().scan(key_, cursor, kElementsPerScan, [&](const Element& element) {
        out_.string(element.id);
        if (is_hash) out_.string(element.value);
      });
    } while (cursor != 0 && has_room());
    return cursor;
  }

  uint64_t dump_list_or_sorted_set(bool is_list, uint64_t size, uint64_t rank) {
    if (rank == 0) write_header(is_list ? rdb::Type::kList : rdb::Type::kSortedSet, size);
    if (rank >= size) return 0;
    evaluation_.collections().walk(key_, rank, false, [&](const Element& element) {
      out_.string(is_list ? element.value : element.id);
      if (!is_list) out_.raw(element.value);
      ++rank;
      return has_room();
    });
    return rank < size ? rank : 0;
  }

  // The last piece has the counters, but not the groups.
  uint64_t dump_stream_entries(uint64_t rank) {
    Stream stream(evaluation_, key_);
    const Stream::Ranks entries = stream.ranks({});
    const uint64_t per_node = stream.block_size();
    if (rank == 0) write_header(rdb::Type::kStream2, (entries.count + per_node - 1) / per_node);
    while (rank < entries.count) {
      write_node(stream, entries.first + rank, std::min(per_node, entries.count - rank));
      rank += per_node;
      if (!has_room()) return rank;
    }
    out_.length(entries.count);
    for (const StreamId id : {stream.last_id(), stream.first_entry_id(), stream.max_deleted_id()}) out_.id(to_rdb(id));
    out_.length(stream.entries_added());
    return 0;
  }

  uint64_t dump_elements(ElementKind kind, uint64_t size, uint64_t cursor) {
    if (kind == ElementKind::kEntry) return dump_stream_entries(cursor);
    if (kind == ElementKind::kField || kind == ElementKind::kMember)
      return dump_hash_or_set(kind == ElementKind::kField, size, cursor);
    return dump_list_or_sorted_set(kind == ElementKind::kPosition, size, cursor);
  }

  rdb::Steps dump_groups() {
    Stream stream(evaluation_, key_);
    const uint64_t count = ConsumerGroup::count(stream);
    out_.length(count);
    for (Slice slice = first_slice(count); slice.index < slice.count; ++slice.index) {
      std::vector<ConsumerGroup> groups = ConsumerGroup::all(stream, slice);
      for (ConsumerGroup& group : groups) {
        for (rdb::Steps steps = write_group(group); steps.next();) co_yield {};
      }
    }
  }

 private:
  bool has_room() { return out_.size() < target_bytes_; }

  void write_header(rdb::Type type, uint64_t count) {
    out_.type(type);
    out_.length(count);
  }

  // Entries are stored relative to the ID and the field names of the first.
  void write_node(Stream& stream, uint64_t rank, uint64_t count) {
    const StreamEntry first = stream.decode(stream.elements().at(rank));
    const std::string names(first.names);
    rdb::ListpackWriter node;
    for (const uint64_t number : {count, uint64_t{0}, first.field_count()}) node.add_integer(number);
    first.for_each_field([&](std::string_view name, std::string_view) { node.add(name); });
    node.add_integer(0);
    stream.elements().walk(rank, false, [&](const Element& element) {
      const StreamEntry entry = stream.decode(element);
      const bool shared = entry.names == names;
      node.add_integer(shared ? rdb::kEntrySameFields : 0);
      node.add_integer(entry.id.ms - first.id.ms);
      node.add_integer(entry.id.sequence - first.id.sequence);
      if (!shared) node.add_integer(entry.field_count());
      entry.for_each_field([&](std::string_view name, std::string_view value) {
        if (!shared) node.add(name);
        node.add(value);
      });
      node.add_integer(shared ? 3 + entry.field_count() : 4 + 2 * entry.field_count());  // the items just added
      return --count > 0;
    });
    out_.length(sizeof(rdb::EntryId));
    out_.raw_id(to_rdb(first.id));
    out_.string(std::move(node).finish());
  }

  static Slice first_slice(uint64_t elements) { return {0, 1 + elements / kElementsPerStep}; }

  rdb::Steps write_group(ConsumerGroup& group) {
    out_.string(group.name());
    out_.id(to_rdb(group.position().last_delivered));
    out_.length(group.position().entries_read.value_or(UINT64_MAX));
    out_.length(group.pending_count());
    for (StreamInterval rest; write_pending(group, nullptr, rest);) co_yield {};
    const uint64_t count = group.consumer_count();
    out_.length(count);
    for (Slice slice = first_slice(count); slice.index < slice.count; ++slice.index) {
      const std::vector<StreamConsumer> consumers = group.consumers(slice);
      for (const StreamConsumer& consumer : consumers) {
        out_.string(consumer.name);
        out_.int64(consumer.seen_ms);
        const uint64_t pending = group.pending_count(consumer);
        out_.length(pending);
        for (StreamInterval rest; pending > 0 && write_pending(group, &consumer, rest);) co_yield {};
        co_yield {};
      }
    }
    co_yield {};
  }

  // Writes the first few of `rest`, and removes them from it. A consumer's have only their IDs. False: that was all.
  bool write_pending(ConsumerGroup& group, const StreamConsumer* consumer, StreamInterval& rest) {
    const std::vector<PendingEntry> entries = group.pending({rest, kElementsPerStep, consumer});
    for (const PendingEntry& entry : entries) {
      rest = StreamInterval::after(entry.id);
      out_.raw_id(to_rdb(entry.id));
      if (consumer != nullptr) continue;
      out_.int64(entry.delivered_ms);
      out_.length(entry.deliveries);
    }
    return entries.size() == kElementsPerStep;
  }

  Evaluation& evaluation_;
  const KeyRef& key_;
  const size_t target_bytes_;
  rdb::Output out_;
};

}  // namespace

Lookup dump_value(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes, std::string& out) {
  const std::optional<ElementKind> kind = evaluation.keys().kind(key);
  if (!kind) return Lookup::kMissing;
  ValueDumper dumper(evaluation, key, target_bytes, out);
  if (kind == ElementKind::kString) {
    cursor = 0;
    return dumper.dump_string();
  }
  const CollectionRead read = evaluation.collections().find(key, *kind);
  if (read.lookup != Lookup::kFound) return read.lookup;
  cursor = dumper.dump_elements(*kind, read.size, cursor);
  if (kind == ElementKind::kEntry && cursor == 0) dumper.dump_groups().finish();
  return Lookup::kFound;
}

rdb::Steps dump_collection(Evaluation& evaluation, KeyRef key, std::string& out) {
  const ElementKind kind = evaluation.keys().kind(key).value();
  const uint64_t size = evaluation.collections().find(key, kind).size;
  uint64_t cursor = 0;
  do {
    constexpr size_t kBytesPerStep = 8 << 10;
    cursor = ValueDumper(evaluation, key, out.size() + kBytesPerStep, out).dump_elements(kind, size, cursor);
    co_yield {};
  } while (cursor != 0);
  if (kind != ElementKind::kEntry) co_return;
  ValueDumper dumper(evaluation, key, SIZE_MAX, out);
  for (rdb::Steps steps = dumper.dump_groups(); steps.next();) co_yield {};
}

}  // namespace capstan
