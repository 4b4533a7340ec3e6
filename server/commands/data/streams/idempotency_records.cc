#include "server/commands/data/streams/idempotency_records.h"

#include "base/hash.h"

namespace capstan {
namespace {

// A bulk write cannot put an empty value.
constexpr std::string_view kPresent = "\1";

std::string sized(std::string_view name) {
  std::string bytes;
  Encoder(bytes).bytes(name);
  return bytes;
}

std::string id_by_name(std::string_view producer, std::string_view message) {
  return StreamKey(StreamSection::kRecordsByName).with_name(sized(producer)).append(message);
}

std::string producer_prefix(std::string_view producer) {
  return StreamKey(StreamSection::kRecordsByProducer).with_name(sized(producer));
}

std::string id_by_producer(std::string_view producer, StreamId entry, std::string_view message) {
  return producer_prefix(producer).append(StreamKey(entry).view()).append(message);
}

// The last byte lets the names end in any byte (ordered_by_id).
std::string id_by_entry(StreamSection section, StreamId entry, std::string_view producer, std::string_view message) {
  return std::string(StreamKey(section).with(entry).view()).append(sized(producer)).append(message).append("\1");
}

struct DecodedByEntry {
  StreamId entry;
  std::string producer;
  std::string message;
};

DecodedByEntry decode_by_entry(std::string_view id) {
  const StreamId entry = read_stream_id(id.substr(1));
  id.remove_suffix(1);
  Decoder in(id.substr(1 + StreamKey(entry).view().size()));
  return {entry, std::string(in.bytes()), std::string(in.rest())};
}

}  // namespace

std::string message_id_of(std::span<const std::string_view> fields) {
  Hash128 sum;
  Hash128 parity;
  std::string bytes;
  for (size_t i = 0; i < fields.size(); i += 2) {
    bytes = fields[i];
    Encoder(bytes).u64(fields[i].size());
    const Hash128 hash = hash128(bytes.append(fields[i + 1]));
    sum = {sum.high + hash.high, sum.low + hash.low};
    parity = {parity.high ^ hash.high, parity.low ^ hash.low};
  }
  std::string id;
  Encoder out(id);
  out.u64(sum.low ^ std::rotl(parity.high, 1));
  out.u64(sum.high ^ std::rotl(parity.low, 1));
  return id;
}

void put_idempotency_record(std::string_view producer, std::string_view message, StreamId entry, ElementOutput put) {
  put(id_by_name(producer, message), StreamKey(entry).view());
  put(id_by_producer(producer, entry, message), kPresent);
  put(id_by_entry(StreamSection::kRecordsByEntry, entry, producer, message), kPresent);
}

void put_producer(std::string_view producer, StreamId newest_entry, ElementOutput put) {
  put(id_by_entry(StreamSection::kProducersByEntry, newest_entry, producer, {}), kPresent);
}

Varints encode_idempotency_state(const rdb::IdempotencyState& state) {
  return {state.duration_s, state.max_size, state.added, state.duplicates};
}

IdempotencyRecords::IdempotencyRecords(Stream& stream) : elements_(stream.elements()) {
  if (const std::optional<std::string_view> value =
          elements_.find(StreamKey(StreamSection::kIdempotencyState).view())) {
    Decoder in(*value);
    state_ = {in.varint(), in.varint(), in.varint(), in.varint()};
    is_stored_ = true;
  }
  const auto next_ms = static_cast<uint64_t>(elements_.evaluation().now_ms()) + 1;
  first_unexpired_.ms = next_ms - std::min(next_ms, state_.duration_s * 1000);
}

// --- reading

RankRange IdempotencyRecords::unexpired(StreamSection section) {
  return is_stored_ ? elements_.ranks(StreamKey(section).with(first_unexpired_), StreamKey(section).end())
                    : RankRange{};
}

RankRange IdempotencyRecords::ranks_of(std::string_view producer, StreamId from) {
  const uint64_t first = elements_.rank(id_by_producer(producer, from, {}));
  return {first, elements_.rank(producer_prefix(producer).append("\xff")) - first};
}

IdempotencyRecords::Record IdempotencyRecords::record_at(std::string_view producer, uint64_t rank) {
  const std::string_view rest = elements_.at(rank).id.substr(producer_prefix(producer).size());
  const StreamId entry = read_stream_id(rest);
  return {std::string(rest.substr(StreamKey(entry).view().size())), entry};
}

std::optional<StreamId> IdempotencyRecords::find_stored(std::string_view producer, std::string_view message) {
  const std::optional<std::string_view> value = elements_.find(id_by_name(producer, message));
  return value ? std::optional(read_stream_id(*value)) : std::nullopt;
}

std::optional<StreamId> IdempotencyRecords::find(std::string_view producer, std::string_view message) {
  const std::optional<StreamId> entry = find_stored(producer, message);
  return entry && *entry >= first_unexpired_ ? entry : std::nullopt;
}

rdb::Producer IdempotencyRecords::producer_at(uint64_t index) {
  const uint64_t rank = unexpired(StreamSection::kProducersByEntry).first + index;
  rdb::Producer producer{decode_by_entry(elements_.at(rank).id).producer, {}};
  const RankRange ranks = ranks_of(producer.name, first_unexpired_);
  for (uint64_t i = 0; i < ranks.count; ++i) {
    Record record = record_at(producer.name, ranks.first + i);
    producer.records.push_back({std::move(record.message), {record.entry.ms, record.entry.sequence}});
  }
  return producer;
}

// --- writing

void IdempotencyRecords::save() {
  elements_.put(StreamKey(StreamSection::kIdempotencyState).view(), encode_idempotency_state(state_).view());
}

void IdempotencyRecords::remove(std::string_view producer, const Record& record) {
  put_idempotency_record(producer, record.message, record.entry,
                         [this](std::string_view id, std::string_view) { elements_.remove(id); });
}

void IdempotencyRecords::add(std::string_view producer, std::string_view message, StreamId entry) {
  const RankRange ranks = ranks_of(producer, {});
  std::optional<Record> replaced;
  if (const std::optional<StreamId> stored = find_stored(producer, message)) {
    replaced = {std::string(message), *stored};
  } else if (ranks.count >= state_.max_size) {
    replaced = record_at(producer, ranks.first);
  }
  if (replaced) remove(producer, *replaced);
  StreamId newest = entry;
  for (uint64_t left = ranks.count; left > 0; --left) {
    const Record last = record_at(producer, ranks.first + left - 1);
    if (left == ranks.count) elements_.remove(id_by_entry(StreamSection::kProducersByEntry, last.entry, producer, {}));
    if (replaced && replaced->message == last.message) continue;
    newest = std::max(newest, last.entry);
    break;
  }
  const auto put = [this](std::string_view id, std::string_view value) { elements_.put(id, value); };
  put_idempotency_record(producer, message, entry, put);
  put_producer(producer, newest, put);
  ++state_.added;
  save();
}

// Both sections are trimmed from their start. A producer whose element is gone has only expired records.
void IdempotencyRecords::remove_some_expired() {
  constexpr uint64_t kMostRecords = 32;
  for (const StreamSection section : {StreamSection::kRecordsByEntry, StreamSection::kProducersByEntry}) {
    uint64_t left = kMostRecords;
    elements_.scan(StreamKey(section), StreamKey(section).with(first_unexpired_), [&](const Element& element) {
      if (section == StreamSection::kProducersByEntry) {
        elements_.remove(element.id);
      } else {
        DecodedByEntry record = decode_by_entry(element.id);
        remove(record.producer, {std::move(record.message), record.entry});
      }
      return --left > 0;
    });
  }
}

void IdempotencyRecords::count_duplicate() {
  ++state_.duplicates;
  save();
}

void IdempotencyRecords::set_limits(uint64_t duration_s, uint64_t max_size) {
  elements_.remove_ranks(
      elements_.ranks(StreamKey(StreamSection::kRecordsByName), StreamKey(StreamSection::kProducersByEntry).end()));
  state_.duration_s = duration_s;
  state_.max_size = max_size;
  save();
}

void IdempotencyRecords::set_counters(uint64_t added, uint64_t duplicates) {
  state_.added = added;
  state_.duplicates = duplicates;
  save();
}

}  // namespace capstan
