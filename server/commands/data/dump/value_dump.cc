#include "server/commands/data/dump/value_dump.h"

#include <map>

#include "formats/json/elements.h"
#include "formats/json/text.h"
#include "formats/rdb/output.h"
#include "formats/rdb/packed.h"
#include "server/commands/data/streams/idempotency_records.h"

namespace capstan {
namespace {

constexpr uint64_t kElementsPerStep = 256;
constexpr uint64_t kLargeElementBytes = 64 << 10;

uint64_t string_piece_bytes(size_t target_bytes) {
  constexpr uint64_t kLeastPieceBytes = 1 << 20;
  return std::max<uint64_t>(target_bytes, kLeastPieceBytes);
}

rdb::EntryId to_rdb(StreamId id) { return {id.ms, id.sequence}; }

// The oldest type that has the stream's released entries and idempotency records. Consumers' active times and the
// counters of IDMP alone do not justify one that Redis 7.0 cannot load.
rdb::Type stream_type(Stream& stream) {
  bool has_released = false;
  StreamElements& elements = stream.elements();
  const StreamKey by_time(StreamSection::kPendingByTime);
  elements.for_each_number(
      by_time, [&](uint64_t group) { has_released |= elements.count(by_time.with(group).with(uint64_t{0})) > 0; });
  if (has_released) return rdb::Type::kStream5;
  IdempotencyRecords records(stream);
  return records.count() > 0 || !records.state().has_default_limits() ? rdb::Type::kStream4 : rdb::Type::kStream2;
}

// Looks at a few entries only, because the number of a stream's nodes comes before the nodes.
bool has_large_entries(Stream& stream, Stream::Ranks entries) {
  constexpr uint64_t kSamples = 16;
  for (uint64_t rank = 0; rank < entries.count; rank += entries.count / kSamples + 1) {
    if (stream.elements().at(entries.first + rank).value.size() > kLargeElementBytes) return true;
  }
  return false;
}

// Records may expire between two pieces, so a stream's cursor has its type above the rank, unless that is kStream2.
constexpr unsigned kRankBits = 40;

// Each method that takes a cursor returns the next one.
class ValueDumper {
 public:
  ValueDumper(Evaluation& evaluation, const KeyRef& key, size_t target_bytes, std::string& out)
      : evaluation_(evaluation), key_(key), target_bytes_(target_bytes), bytes_(out), out_(out) {}

  Lookup dump_string(uint64_t& cursor) {
    uint64_t size = 0;
    if (const Lookup lookup = evaluation_.strings().size(key_, size); lookup != Lookup::kFound) return lookup;
    const uint64_t offset = std::min(cursor & ~kFineCursorBit, size);
    const uint64_t bytes = std::min(size - offset, string_piece_bytes(target_bytes_));
    const StringRead read = evaluation_.strings().range(key_, offset, bytes);
    expect_copy_of(bytes);
    if (cursor == 0) write_header(rdb::Type::kString, size);
    out_.raw(read.value);
    evaluation_.strings().release(read);
    cursor = offset + bytes < size ? (offset + bytes) | kFineCursorBit : 0;
    return Lookup::kFound;
  }

  // Expired fields are included, so that the pieces add up to `size` whenever they are read. Loading drops them.
  uint64_t dump_hash_or_set(bool is_hash, uint64_t size, uint64_t cursor) {
    constexpr uint64_t kElementsPerScan = 32;
    CollectionOperations& collections = evaluation_.collections();
    const bool with_deadlines = collections.has_deadlines(key_);
    if (cursor == 0) {
      out_.type(with_deadlines ? rdb::Type::kHashWithTtls : is_hash ? rdb::Type::kHash : rdb::Type::kSet);
      if (with_deadlines) out_.int64(0);  // the time from which the deadlines count
      out_.length(size);
    }
    const auto write = [&](const Element& element) {
      if (with_deadlines) out_.length(static_cast<uint64_t>(element.expire_at_ms + 1));  // 0: none
      out_.string(element.id);
      if (is_hash) out_.string(element.value);
    };
    cursor &= ~kFineCursorBit;
    // A scan would visit all of these elements at once, however large they are.
    if (size <= lmdb_store::kMaxInline) {
      const uint64_t rank = write_by_rank(size, cursor, write);
      return rank != 0 ? rank | kFineCursorBit : 0;
    }
    uint64_t count = 1;  // it grows while the elements leave room
    do {
      cursor = collections.scan_stored(key_, cursor, count, write);
      count = std::min(2 * count, kElementsPerScan);
    } while (cursor != 0 && has_room());
    return cursor;
  }

  uint64_t dump_list_or_sorted_set(bool is_list, uint64_t size, uint64_t rank) {
    if (rank == 0) write_header(is_list ? rdb::Type::kList : rdb::Type::kSortedSet, size);
    return write_by_rank(size, rank, [&](const Element& element) {
      out_.string(is_list ? element.value : element.id);
      if (!is_list) out_.raw(element.value);
    });
  }

  // The last piece has the counters, but not what dump_stream_state() writes.
  uint64_t dump_stream_entries(uint64_t cursor) {
    Stream stream(evaluation_, key_);
    const uint64_t type_bits = (cursor & ~kFineCursorBit) >> kRankBits;
    uint64_t rank = cursor & ((uint64_t{1} << kRankBits) - 1);
    stream_type_ = cursor == 0 ? stream_type(stream) : std::max(static_cast<rdb::Type>(type_bits), rdb::Type::kStream2);
    const Stream::Ranks entries = stream.ranks({});
    const bool is_fine = cursor == 0 ? has_large_entries(stream, entries) : (cursor & kFineCursorBit) != 0;
    const uint64_t per_node = is_fine ? 1 : stream.block_size();
    if (rank == 0) write_header(stream_type_, (entries.count + per_node - 1) / per_node);
    while (rank < entries.count) {
      write_node(stream, entries.first + rank, std::min(per_node, entries.count - rank));
      rank += per_node;
      if (has_room()) continue;
      if (is_fine) rank |= kFineCursorBit;
      return stream_type_ == rdb::Type::kStream2 ? rank : rank | static_cast<uint64_t>(stream_type_) << kRankBits;
    }
    out_.length(entries.count);
    for (const StreamId id : {stream.last_id(), stream.first_entry_id(), stream.max_deleted_id()}) out_.id(to_rdb(id));
    out_.length(stream.entries_added());
    return 0;
  }

  uint64_t dump_document() {
    constexpr size_t kFramingBytes = 32;
    const std::string text = evaluation_.document(key_).text();
    evaluation_.memory().expect(text.size());
    // Otherwise the last byte would double the capacity, which counts towards the request's memory.
    bytes_.reserve(bytes_.size() + text.size() + kFramingBytes);
    out_.module_header(rdb::kJsonModule);
    out_.module_text(text);
    out_.module_end();
    return 0;
  }

  uint64_t dump_filter(uint64_t size, uint64_t rank) {
    if (rank == 0) out_.module_header(rdb::kFilterModule);
    if (rank >= size) return 0;
    rank = write_by_rank(size, rank, [&](const Element& element) {
      out_.module_text(element.id);
      out_.module_text(element.value);
    });
    if (rank == 0) out_.module_end();
    return rank;
  }

  uint64_t dump_elements(ElementKind kind, uint64_t size, uint64_t cursor) {
    if (kind == ElementKind::kJson) return dump_document();
    if (kind == ElementKind::kBloom) return dump_filter(size, cursor);
    if (kind == ElementKind::kEntry) return dump_stream_entries(cursor);
    if (kind == ElementKind::kField || kind == ElementKind::kMember)
      return dump_hash_or_set(kind == ElementKind::kField, size, cursor);
    return dump_list_or_sorted_set(kind == ElementKind::kPosition, size, cursor);
  }

  void set_target_bytes(size_t bytes) { target_bytes_ = bytes; }

  rdb::Steps dump_stream_state() {
    Stream stream(evaluation_, key_);
    const uint64_t count = ConsumerGroup::count(stream);
    out_.length(count);
    for (Slice slice = first_slice(count); slice.index < slice.count; ++slice.index) {
      std::vector<ConsumerGroup> groups = ConsumerGroup::all(stream, slice);
      for (ConsumerGroup& group : groups) {
        for (rdb::Steps steps = write_group(group); steps.next();) co_yield {};
      }
    }
    if (stream_type_ < rdb::Type::kStream4) co_return;
    for (rdb::Steps steps = write_producers(stream); steps.next();) co_yield {};
  }

 private:
  // Returns the next rank, or 0 at the end.
  template <typename Write>
  uint64_t write_by_rank(uint64_t size, uint64_t rank, Write write) {
    if (rank >= size) return 0;
    evaluation_.collections().walk(key_, rank, false, [&](const Element& element) {
      write(element);
      ++rank;
      return has_room();
    });
    return rank < size ? rank : 0;
  }

  bool has_room() {
    expect_copy_of(out_.size());
    return out_.size() < target_bytes_;
  }

  // A string that grows is copied, and so is the finished one.
  void expect_copy_of(uint64_t bytes) {
    if (bytes < expected_bytes_ + expected_bytes_ / 8) return;
    evaluation_.memory().expect(bytes);
    expected_bytes_ = bytes;
  }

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
    uint64_t node_bytes = 0;
    stream.elements().walk(rank, false, [&](const Element& element) {
      const StreamEntry entry = stream.decode(element);
      node_bytes += element.value.size();
      expect_copy_of(2 * node_bytes);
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
        if (stream_type_ >= rdb::Type::kStream3) out_.int64(consumer.active_ms);
        const uint64_t pending = group.pending_count(consumer);
        out_.length(pending);
        for (StreamInterval rest; pending > 0 && write_pending(group, &consumer, rest);) co_yield {};
        co_yield {};
      }
    }
    if (stream_type_ >= rdb::Type::kStream5) {
      out_.length(group.released_count());
      for (uint64_t order = 0; write_released(group, order);) co_yield {};
    }
    co_yield {};
  }

  // Writes the first few after `order`, and moves that. False: that was all.
  bool write_released(ConsumerGroup& group, uint64_t& order) {
    const std::vector<PendingEntry> entries = group.released(order, kElementsPerStep);
    for (const PendingEntry& entry : entries) {
      order = entry.order;
      out_.raw_id(to_rdb(entry.id));
    }
    return entries.size() == kElementsPerStep;
  }

  rdb::Steps write_producers(Stream& stream) {
    IdempotencyRecords records(stream);
    const uint64_t count = records.producer_count();
    for (const uint64_t number : {records.state().duration_s, records.state().max_size, count}) out_.length(number);
    for (uint64_t index = 0; index < count; ++index) {
      const rdb::Producer producer = records.producer_at(index);
      out_.string(producer.name);
      out_.length(producer.records.size());
      for (const rdb::IdempotencyRecord& record : producer.records) {
        out_.string(record.message);
        out_.id(record.entry);
      }
      co_yield {};
    }
    out_.length(records.state().added);
    out_.length(records.state().duplicates);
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
  size_t target_bytes_;
  uint64_t expected_bytes_ = 0;
  std::string& bytes_;
  rdb::Output out_;  // appends to bytes_
  rdb::Type stream_type_ = rdb::Type::kStream2;
};

// Visits the parts of a value's compact text in their order, without copying the stored ones.
void visit_text(json::Document& document, json::Node& node, absl::FunctionRef<void(std::string_view)> visit) {
  if (document.has_complete_text(node)) return visit(node.value.text);
  const bool is_object = document.type(node) == json::Type::kObject;
  bool is_first = true;
  visit(is_object ? "{" : "[");
  document.for_each_child(node, [&](json::Node& child) {
    if (!std::exchange(is_first, false)) visit(",");
    if (is_object) visit('"' + json::escaped(child.key) + "\":");
    visit_text(document, child, visit);
  });
  visit(is_object ? "}" : "]");
}

}  // namespace

Lookup dump_value(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes, std::string& out) {
  const std::optional<ElementKind> kind = evaluation.keys().kind(key);
  if (!kind) return Lookup::kMissing;
  ValueDumper dumper(evaluation, key, target_bytes, out);
  if (kind == ElementKind::kString) return dumper.dump_string(cursor);
  const CollectionRead read = evaluation.collections().find(key, *kind);
  if (read.lookup != Lookup::kFound) return read.lookup;
  cursor = dumper.dump_elements(*kind, read.size, cursor);
  if (kind == ElementKind::kEntry && cursor == 0) dumper.dump_stream_state().finish();
  return Lookup::kFound;
}

bool is_piece_resident(Evaluation& evaluation, const KeyRef& key, uint64_t cursor, size_t target_bytes) {
  return evaluation.strings().resident(key, cursor & ~kFineCursorBit, string_piece_bytes(target_bytes));
}

Lookup dump_document_members(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes,
                             std::string& out) try {
  uint64_t rank = std::exchange(cursor, 0) & ~kMembersCursor;
  const CollectionRead read = evaluation.collections().find(key, ElementKind::kJson);
  if (read.lookup != Lookup::kFound) return read.lookup == Lookup::kWrongType ? Lookup::kFound : read.lookup;
  if (rank >= read.size) return Lookup::kFound;
  // A member that a concurrent write has removed lives on in its edits.
  std::map<std::string, bool> has_own_element;
  uint64_t bytes = 0;
  evaluation.collections().walk(key, rank, false, [&](const Element& element) {
    const bool is_edit = is_json_edit(element.id);
    const std::string_view name = is_edit ? json::element_of_edit(element.id) : element.id;
    if (!name.starts_with(kJsonInternalByte)) has_own_element[std::string(name)] |= !is_edit;
    ++rank;
    bytes += element.id.size() + element.value.size();
    return bytes < target_bytes;
  });
  EvaluatedDocument source = evaluation.document(key);
  json::Budget budget = json::Budget::unlimited();
  json::Document document(source, budget);
  if (document.type(document.root()) != json::Type::kObject) return Lookup::kFound;
  Encoder members(out);
  for (const auto& [name, is_own] : has_own_element) {
    json::Node member = document.element(name);
    if (!is_own && (source.contains(name) || !document.exists(member))) continue;
    const std::optional<json::Stored> position = source.find(json::order_id(name));
    members.varint(position ? json::decode_position(position->bytes) : json::kNoPosition);
    members.bytes(name);
    members.bytes(json::text_of(document, member));
  }
  if (rank < read.size) cursor = rank | kMembersCursor;
  return Lookup::kFound;
} catch (const json::Rejection& rejection) {
  throw lmdb_store::DamagedData(rejection.message);
}

Lookup dump_document_text(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes,
                          std::string& out) try {
  constexpr uint64_t kLeastPieceBytes = 4 << 20;
  const uint64_t start = std::exchange(cursor, 0) & (kTextCursor - 1);
  const uint64_t end = start + std::max<uint64_t>(target_bytes, kLeastPieceBytes);
  const Lookup lookup = evaluation.collections().find(key, ElementKind::kJson).lookup;
  if (lookup != Lookup::kFound) return lookup == Lookup::kWrongType ? Lookup::kFound : lookup;
  EvaluatedDocument source = evaluation.document(key);
  json::Budget budget = json::Budget::unlimited();
  json::Document document(source, budget);
  document.prefetch(document.root());
  std::string piece;
  uint64_t size = 0;
  visit_text(document, document.root(), [&](std::string_view part) {
    const uint64_t first = std::max(start, size);
    const uint64_t last = std::min(end, size + part.size());
    if (first < last) piece += part.substr(first - size, last - first);
    size += part.size();
  });
  rdb::Output value(out);
  if (start == 0) {
    value.module_header(rdb::kJsonModule);
    value.length(static_cast<uint64_t>(rdb::ModuleTag::kText));
    value.length(size);
  }
  value.raw(piece);
  if (end >= size) value.module_end();
  cursor = end < size ? end | kTextCursor : 0;
  return Lookup::kFound;
} catch (const json::Rejection& rejection) {
  throw lmdb_store::DamagedData(rejection.message);
}

rdb::Steps dump_collection(Evaluation& evaluation, KeyRef key, std::string& out) {
  const ElementKind kind = evaluation.keys().kind(key).value();
  const uint64_t size = evaluation.collections().find(key, kind).size;
  ValueDumper dumper(evaluation, key, 0, out);
  uint64_t cursor = 0;
  do {
    constexpr size_t kBytesPerStep = 8 << 10;
    dumper.set_target_bytes(out.size() + kBytesPerStep);
    cursor = dumper.dump_elements(kind, size, cursor);
    co_yield {};
  } while (cursor != 0);
  if (kind != ElementKind::kEntry) co_return;
  for (rdb::Steps steps = dumper.dump_stream_state(); steps.next();) co_yield {};
}

}  // namespace capstan
