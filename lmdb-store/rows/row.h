// A row in memory: one allocation with a small header, the key's bytes and the payload, which has the same encoding as
// in LMDB (FORMAT.md, "Key rows").
//
// Rows belong to the shard's worker. While a flush runs, the flush thread reads sort_key, the key and the payload of
// the rows it was given; the worker leaves those bytes alone (it makes a new row instead) and only touches the other
// fields.
#pragma once

#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <new>
#include <string_view>

#include "base/bytes.h"
#include "base/check.h"
#include "base/prefetch.h"

namespace capstan::lmdb_store {

struct TableRow {
  enum Flag : uint8_t {
    kDirty = 1,     // newer than LMDB; in the dirty set, or in the flush that is under way
    kReplaced = 2,  // a newer row took its place in the table while a flush still reads this one
    kUsed = 4,      // used since the clock hand passed
    kElement = 8,   // a row of Table::kElements; else of Table::kKeys
    kOddTurn = 16,  // of its dirty bucket, when the row was added (dirty_set.h)
  };

  static constexpr unsigned kFlagBits = 5;
  // The time of the last use wraps after this many seconds, which is about four years.
  static constexpr uint32_t kClockPeriodS = uint32_t{1} << (32 - kFlagBits);

  uint64_t sort_key;       // row_key.h; of an element row its generation
  uint32_t use_and_flags;  // the flags, and above them the time of the last use, in seconds of the keyspace's clock
  uint16_t dirty_index;    // while it is dirty: the lower bits of its position in its bucket
  // The key's size, and above it the payload's. Element rows, and rows whose sizes do not fit, have kExtended here, and
  // an extension with u32 key size, u32 payload size and u16 bucket.
  uint16_t small_sizes;

  std::string_view key() const {
    if (is_extended()) [[unlikely]]
      return {bytes() + kExtensionBytes, load_le<uint32_t>(bytes())};
    return {bytes(), small_key_bytes()};
  }
  std::string_view payload() const {
    if (is_extended()) [[unlikely]]
      return {key().data() + key().size(), load_le<uint32_t>(bytes() + kPayloadSizeOffset)};
    return {bytes() + small_key_bytes(), size_t{small_sizes} >> kKeySizeBits};
  }
  char* payload_data() { return const_cast<char*>(payload().data()); }
  // The row is known not to exist.
  bool absent() const { return payload().empty(); }
  bool has(Flag flag) const { return (use_and_flags & flag) != 0; }
  void set(Flag flag) { use_and_flags |= flag; }
  void unset(Flag flag) { use_and_flags &= ~uint32_t{flag}; }
  uint32_t used_s() const { return use_and_flags >> kFlagBits; }
  void set_used_s(uint32_t seconds) { use_and_flags = seconds << kFlagBits | use_and_flags % (1U << kFlagBits); }
  [[gnu::always_inline]] size_t allocated_bytes() const {
    return allocation(is_extended(), key().size() + payload().size());
  }
  // A payload of that size fits into this allocation and would not waste a smaller one.
  bool fits(size_t payload_bytes) const {
    return allocation(is_extended(), key().size() + payload_bytes) == allocated_bytes() &&
           (is_extended() || payload_bytes <= kMaxSmallPayloadBytes);
  }
  // Precondition: fits().
  void resize_payload(size_t payload_bytes) {
    if (is_extended()) return store_le(bytes() + kPayloadSizeOffset, static_cast<uint32_t>(payload_bytes));
    small_sizes = static_cast<uint16_t>(payload_bytes << kKeySizeBits | small_key_bytes());
  }
  // Loads the row's first 112 bytes into the processor's caches. A row need not begin with a cache line.
  void prefetch() const {
    for (const size_t offset : {0, 64, 111}) prefetch_line(reinterpret_cast<const char*>(this) + offset);
  }
  // The dirty bucket of an element row. That of a key row follows from its sort key.
  uint16_t element_bucket() const { return load_le<uint16_t>(bytes() + kBucketOffset); }
  void set_element_bucket(uint16_t bucket) { store_le(bytes() + kBucketOffset, bucket); }

  // The caller fills in the payload.
  static TableRow* make(uint64_t sort_key, std::string_view key, size_t payload_bytes, bool element);
  static void free(TableRow* row) { ::operator delete(row, row->allocated_bytes()); }

  // Bytes really taken: jemalloc's size classes (four to each doubling, 16 bytes apart at least), so that in-place
  // growth within a class is found without asking the allocator.
  static constexpr size_t size_class(size_t bytes) {
    if (bytes <= 128) return (bytes + 15) & ~size_t{15};
    const size_t step = size_t{1} << (std::bit_width(bytes - 1) - 3);
    return (bytes + step - 1) & ~(step - 1);
  }

 private:
  static constexpr size_t kHeaderBytes = 16;
  static constexpr unsigned kKeySizeBits = 7;
  static constexpr size_t kMaxSmallKeyBytes = (1 << kKeySizeBits) - 2;  // so that no sizes look like kExtended
  static constexpr size_t kMaxSmallPayloadBytes = UINT16_MAX >> kKeySizeBits;
  static constexpr uint16_t kExtended = UINT16_MAX;
  static constexpr size_t kPayloadSizeOffset = 4;
  static constexpr size_t kBucketOffset = 8;
  static constexpr size_t kExtensionBytes = 10;

  static constexpr size_t allocation(bool extended, size_t content) {
    return size_class(kHeaderBytes + (extended ? kExtensionBytes : 0) + content);
  }
  bool is_extended() const { return small_sizes == kExtended; }
  size_t small_key_bytes() const { return small_sizes % (1U << kKeySizeBits); }
  char* bytes() { return reinterpret_cast<char*>(this) + kHeaderBytes; }
  const char* bytes() const { return reinterpret_cast<const char*>(this) + kHeaderBytes; }
};

inline TableRow* TableRow::make(uint64_t sort_key, std::string_view key, size_t payload_bytes, bool element) {
  static_assert(sizeof(TableRow) == kHeaderBytes);
  CHECK(key.size() < UINT32_MAX && payload_bytes < UINT32_MAX);
  const bool extended = element || key.size() > kMaxSmallKeyBytes || payload_bytes > kMaxSmallPayloadBytes;
  TableRow* row = static_cast<TableRow*>(::operator new(allocation(extended, key.size() + payload_bytes)));
  row->sort_key = sort_key;
  row->use_and_flags = element ? kElement | kUsed : kUsed;
  row->dirty_index = 0;
  row->small_sizes = extended ? kExtended : static_cast<uint16_t>(key.size());
  if (extended) store_le(row->bytes(), static_cast<uint32_t>(key.size()));
  row->resize_payload(payload_bytes);
  key.copy(row->bytes() + (extended ? kExtensionBytes : 0), key.size());
  return row;
}

}  // namespace capstan::lmdb_store
