#include "cluster/net/message_codec.h"

#include <algorithm>
#include <bit>
#include <iterator>
#include <limits>
#include <string>

#include "base/digits.h"
#include "cluster/net/words.h"
#include "resp/writer.h"

namespace capstan::cluster {
namespace {

using consensus::Entry;
using consensus::Message;
using consensus::MessageKind;

constexpr std::string_view kVersion = "1";
constexpr std::string_view kEntries = "entries";
// raft, version, shard, kind, from, to, term
constexpr size_t kHeadWords = 7;
constexpr size_t kWordsPerEntry = 3;
// A header, a number of 20 digits or a name, two line ends: what a word takes besides the bytes of a record.
constexpr size_t kBytesPerWord = 40;

// In the order of their numbers, from 1.
constexpr std::string_view kKinds[] = {"append", "append-reply", "pre-vote",    "pre-vote-reply",
                                       "vote",   "vote-reply",   "timeout-now", "committed"};
static_assert(std::size(kKinds) == static_cast<size_t>(MessageKind::kCommitted));

// A field that is written only if it is not zero.
struct Field {
  std::string_view name;
  uint64_t Message::*number;
  bool Message::*flag;
};

// A field's position is its bit in a batch item's mask.
constexpr Field kFields[] = {
    {"previous", &Message::previous, nullptr},     {"previous-term", &Message::previous_term, nullptr},
    {"commit", &Message::commit, nullptr},         {"round", &Message::round, nullptr},
    {"answered", &Message::answered, nullptr},     {"match", &Message::match, nullptr},
    {"received", &Message::received, nullptr},     {"hint", &Message::hint, nullptr},
    {"hint-term", &Message::hint_term, nullptr},   {"promised", &Message::promised, nullptr},
    {"first", &Message::first, nullptr},           {"ordered-round", &Message::ordered_round, nullptr},
    {"rejected", nullptr, &Message::rejected},     {"gated", nullptr, &Message::gated},
    {"rebuilding", nullptr, &Message::rebuilding}, {"transfer", nullptr, &Message::transfer},
    {"ordered", nullptr, &Message::ordered},       {"low-disk", nullptr, &Message::low_disk},
    {"warming-up", nullptr, &Message::warming_up}, {"free-disk", &Message::free_disk, nullptr},
};
constexpr size_t kFieldCount = std::size(kFields);

uint64_t value_of(const Message& message, const Field& field) {
  return field.flag != nullptr ? uint64_t{message.*field.flag} : message.*field.number;
}

void set_value(Message& message, const Field& field, uint64_t value) {
  if (field.flag != nullptr) {
    message.*field.flag = value != 0;
  } else {
    message.*field.number = value;
  }
}

void write_number(resp::Writer& writer, uint64_t value) {
  char digits[kMaxIntegerBytes];
  const char* const end = store_integer(digits, value);
  writer.bulk({digits, static_cast<size_t>(end - digits)});
}

// Few messages have more than a handful of fields: they and their count are found in one pass over the message.
struct Present {
  const Field* fields[kFieldCount];
  size_t count = 0;
};

Present present_fields(const Message& message) {
  Present present;
  for (const Field& field : kFields) {
    if (value_of(message, field) != 0) present.fields[present.count++] = &field;
  }
  return present;
}

size_t record_bytes(const Message& message) {
  size_t bytes = 0;
  for (const Entry& entry : message.entries) bytes += entry.record.size() + entry.configuration.size();
  return bytes;
}

Error malformed_raft_message(std::string_view why) {
  return Error{ErrorCode::kInvalid, "a Raft message is malformed: " + std::string(why)};
}

// Fields come in the order of the table, so the search begins at `next`, behind the previous one.
const Field* find_field(std::string_view name, size_t& next) {
  for (size_t tries = 0; tries < kFieldCount; ++tries) {
    const Field& field = kFields[next];
    next = next + 1 == kFieldCount ? 0 : next + 1;
    if (field.name == name) return &field;
  }
  return nullptr;
}

Result<> read_entries(WordReader& in, Message& message) {
  const auto count = in.number<size_t>();
  const std::span<const std::string_view> words = in.rest();
  if (!in.ok() || words.size() % kWordsPerEntry != 0 || count != words.size() / kWordsPerEntry)
    return malformed_raft_message("its entries are not as many as it says");
  if (count > std::numeric_limits<consensus::Index>::max() - message.previous)
    return malformed_raft_message("its entries' indexes are too large");
  message.entries.reserve(count);
  WordReader entries(words);
  while (entries.more()) {
    Entry& entry = message.entries.emplace_back();
    entry.term = entries.number<consensus::Term>();
    entry.record = entries.next();
    entry.configuration = entries.next();
  }
  return entries.ok() ? Result<>() : malformed_raft_message("an entry's term is no number");
}

Result<> read_fields(WordReader& in, Message& message) {
  size_t next = 0;
  uint32_t seen = 0;  // one bit per field
  while (in.more()) {
    const std::string_view name = in.next();
    if (!in.more()) return malformed_raft_message("a name has no value");
    if (name == kEntries) return read_entries(in, message);
    const Field* const field = find_field(name, next);
    if (field == nullptr) {
      in.next();
      continue;
    }
    const uint32_t bit = 1u << (field - kFields);
    const auto value = in.number<uint64_t>();
    if (!in.ok() || (seen & bit) != 0 || (field->flag != nullptr && value > 1))
      return malformed_raft_message("a field's value is no number, or stands there twice");
    seen |= bit;
    set_value(message, *field, value);
  }
  return {};
}
static_assert(kFieldCount <= 32);

// `sharing`, unless it is nullptr, has `out` as its tail.
void write_message(ShardId shard, const Message& message, resp::OutputBuffer& out, OutgoingBytes* sharing) {
  const Present present = present_fields(message);
  const size_t entries = message.entries.size();
  const size_t words = kHeadWords + 2 * present.count + (entries == 0 ? 0 : 2 + kWordsPerEntry * entries);
  if (const size_t bytes = record_bytes(message); bytes < kLargeBytes) out.reserve((words + 1) * kBytesPerWord + bytes);
  resp::Writer writer(out, resp::Protocol::kResp2);
  writer.array(words);
  writer.bulk(kRaftMessage);
  writer.bulk(kVersion);
  write_number(writer, shard);
  writer.bulk(kKinds[static_cast<size_t>(message.kind) - 1]);
  write_number(writer, message.from);
  write_number(writer, message.to);
  write_number(writer, message.term);
  for (size_t i = 0; i < present.count; ++i) {
    writer.bulk(present.fields[i]->name);
    write_number(writer, value_of(message, *present.fields[i]));
  }
  if (entries == 0) return;
  writer.bulk(kEntries);
  write_number(writer, entries);
  for (const Entry& entry : message.entries) {
    write_number(writer, entry.term);
    if (sharing != nullptr && entry.shared != nullptr) {
      sharing->append_bulk(*entry.shared);
    } else {
      writer.bulk(entry.record);
    }
    writer.bulk(entry.configuration);
  }
}

}  // namespace

void encode_message(ShardId shard, const Message& message, resp::OutputBuffer& out) {
  write_message(shard, message, out, nullptr);
}

void encode_message(ShardId shard, const Message& message, OutgoingBytes& out) {
  write_message(shard, message, out.tail(), &out);
}

Result<> decode_message(std::span<const std::string_view> words, ShardMessage& decoded) {
  WordReader in(words);
  if (words.size() < kHeadWords || in.next() != kRaftMessage) return malformed_raft_message("its head is not complete");
  if (in.next() != kVersion) return malformed_raft_message("its version is not 1");
  Message& message = decoded.message;
  message.entries.clear();
  message = Message{.entries = std::move(message.entries)};
  decoded.shard = in.number<ShardId>();
  const auto* const kind = std::find(std::begin(kKinds), std::end(kKinds), in.next());
  message.from = in.number<consensus::PeerId>();
  message.to = in.number<consensus::PeerId>();
  message.term = in.number<consensus::Term>();
  if (!in.ok()) return malformed_raft_message("the shard, a replica's identity or the term is no number");
  if (Result<> read = read_fields(in, message); !read) return read;
  if (kind == std::end(kKinds)) return Error{ErrorCode::kNotFound, "a Raft message is of an unknown kind"};
  message.kind = static_cast<MessageKind>(kind - std::begin(kKinds) + 1);
  return {};
}

bool fits_batch(const Message& message) {
  constexpr size_t kMaxRecordBytes = 128 << 10;
  return record_bytes(message) <= kMaxRecordBytes;
}

void encode_batch_item(ShardId shard, const Message& message, Encoder out) {
  const Present present = present_fields(message);
  uint64_t mask = 0;
  for (size_t i = 0; i < present.count; ++i) mask |= uint64_t{1} << (present.fields[i] - kFields);
  std::string& bytes = out.out();
  const size_t begin = bytes.size();
  bytes.resize(begin + (kHeadWords + present.count + kWordsPerEntry * message.entries.size()) * kMaxVarintBytes +
               record_bytes(message));
  char* to = store_varint(bytes.data() + begin, shard);
  *to++ = static_cast<char>(message.kind);
  for (const uint64_t peer : {message.from, message.to}) {
    store_le(to, peer);
    to += sizeof peer;
  }
  to = store_varint(store_varint(to, message.term), mask);
  for (size_t i = 0; i < present.count; ++i) to = store_varint(to, value_of(message, *present.fields[i]));
  to = store_varint(to, message.entries.size());
  for (const Entry& entry : message.entries) {
    to = store_varint(to, entry.term);
    for (const std::string_view part : {entry.record, entry.configuration})
      to = std::copy(part.begin(), part.end(), store_varint(to, part.size()));
  }
  bytes.resize(static_cast<size_t>(to - bytes.data()));
}

[[gnu::flatten]] Result<> decode_batch_item(Decoder& in, ShardMessage& decoded) {
  constexpr uint64_t kMaxEntries = 1 << 17;  // more do not fit a batch
  Message& message = decoded.message;
  message.entries.clear();
  message = Message{.entries = std::move(message.entries)};
  const uint64_t shard = in.varint();
  const uint8_t kind = in.u8();
  message.from = in.u64();
  message.to = in.u64();
  message.term = in.varint();
  for (uint64_t mask = in.varint(); mask != 0; mask &= mask - 1) {
    const auto index = static_cast<size_t>(std::countr_zero(mask));
    const uint64_t value = in.varint();
    if (index < kFieldCount) set_value(message, kFields[index], value);
  }
  const uint64_t count = in.varint();
  if (count > std::min({kMaxEntries, in.remaining() / kWordsPerEntry, UINT64_MAX - message.previous}))
    return malformed_raft_message("it has too many entries");
  message.entries.reserve(count);
  for (uint64_t i = 0; i < count; ++i) message.entries.push_back({in.varint(), in.bytes(), in.bytes()});
  if (!in.ok() || shard > std::numeric_limits<ShardId>::max()) return malformed_raft_message("a batch item is invalid");
  if (kind == 0 || kind > std::size(kKinds)) return Error{ErrorCode::kNotFound, "a Raft message is of an unknown kind"};
  decoded.shard = static_cast<ShardId>(shard);
  message.kind = static_cast<MessageKind>(kind);
  return {};
}

}  // namespace capstan::cluster
