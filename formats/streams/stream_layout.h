// The element ids of a stream (lmdb-store/FORMAT.md, "Streams"). A stream is one collection in the byte order of its
// ids, and the first byte of an id names a section. Entries come last, so that appending fills the pages of the tree.
#pragma once

#include <algorithm>
#include <bit>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "formats/streams/stream_id.h"

namespace capstan {

// The numbers are stored.
enum class StreamSection : uint8_t {
  kRemovedCount = 1,
  kLastId = 2,
  kMaxDeletedId = 3,
  kFieldNames = 4,         // by number
  kGroups = 5,             // by name
  kConsumers = 6,          // by group and name
  kUndelivered = 7,        // by group and entry
  kPending = 8,            // by group and entry
  kPendingByConsumer = 9,  // by group, consumer and entry
  kConsumerNames = 10,     // by group and consumer; an index that may lack any of them
  kNextGroup = 11,         // a number that no group has had; may be missing
  kPendingByTime = 12,     // by group, delivery time, order and entry; see pending_order.cc
  // See idempotency_records.h.
  kIdempotencyState = 13,
  kRecordsByName = 14,
  kRecordsByProducer = 15,
  kRecordsByEntry = 16,
  kProducersByEntry = 17,
  kEntries = 0x80,  // plus the number of bytes of the ID's time
};

inline StreamSection stream_section(std::string_view element_id) {
  return element_id.empty() ? StreamSection{}
                            : std::min(static_cast<StreamSection>(element_id[0]), StreamSection::kEntries);
}

// Builds bytes that sort like the tuple of their parts: at most a section, three numbers and an ID.
class StreamKey {
 public:
  static constexpr uint8_t kLongNumber = 0xf0;
  static constexpr size_t kNameOffset = 8;

  StreamKey() = default;
  explicit StreamKey(StreamSection section) { add_byte(static_cast<uint8_t>(section)); }
  explicit StreamKey(StreamId id) { add_id(id); }

  StreamKey with(uint64_t number) const {
    StreamKey key = *this;
    key.add_number(number);
    return key;
  }
  StreamKey with(StreamId id) const {
    StreamKey key = *this;
    key.add_id(id);
    return key;
  }
  // The padding lets the name end in any byte (ordered_by_id). Precondition: the key has at most kNameOffset bytes.
  std::string with_name(std::string_view name) const {
    std::string id(kNameOffset + name.size(), '\1');
    view().copy(id.data(), size_);
    name.copy(id.data() + kNameOffset, name.size());
    return id;
  }
  // Sorts after this key and all that extend it, and before any other greater key.
  StreamKey end() const {
    StreamKey key = *this;
    key.add_byte(0xff);
    return key;
  }
  std::string_view view() const { return {bytes_, size_}; }

 private:
  void add_byte(uint64_t byte) { bytes_[size_++] = static_cast<char>(byte); }
  void add_sized(uint8_t base, uint64_t number) {
    const unsigned length = (static_cast<unsigned>(std::bit_width(number | 1)) + 7) / 8;
    add_byte(base + length);
    store_be64(bytes_ + size_, number << (64 - 8 * length));
    size_ += length;
  }
  void add_number(uint64_t number) { number < kLongNumber ? add_byte(number + 1) : add_sized(kLongNumber, number); }
  void add_id(StreamId id) {
    add_sized(static_cast<uint8_t>(StreamSection::kEntries), id.ms);
    add_number(id.sequence);
    if (bytes_[size_ - 1] == 0) add_byte(1);
  }

  char bytes_[48] = {};
  size_t size_ = 0;
};

inline uint64_t read_big_endian(std::string_view bytes) {
  uint64_t number = 0;
  for (const char byte : bytes) number = number << 8 | static_cast<uint8_t>(byte);
  return number;
}

// These two decode the part of a StreamKey that the bytes begin with.
inline uint64_t read_stream_number(std::string_view bytes) {
  Decoder in(bytes);
  const unsigned head = in.u8();
  return head <= StreamKey::kLongNumber ? head - 1 : read_big_endian(in.raw(head - StreamKey::kLongNumber));
}

inline StreamId read_stream_id(std::string_view bytes) {
  Decoder in(bytes);
  const uint64_t ms = read_big_endian(in.raw(in.u8() - static_cast<unsigned>(StreamSection::kEntries)));
  return {ms, read_stream_number(in.rest())};
}

}  // namespace capstan
