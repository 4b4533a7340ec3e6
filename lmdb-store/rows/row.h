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

  uint64_t sort_key;     // row_key.h; of an element row its generation
  uint32_t used_s;       // when it was last used, in seconds of the keyspace's clock
  uint32_t dirty_index;  // while it is dirty: its position in its bucket
  // Element rows, and rows whose sizes do not fit here, have an extension with u32 key size, u32 payload size and
  // u16 bucket.
  uint16_t small_payload_bytes;
  uint8_t small_key_bytes;  // or kExtended
  uint8_t flags;

  std::string_view key() const {
    if (is_extended()) [[unlikely]]
      return {bytes() + kExtensionBytes, load_le<uint32_t>(bytes())};
    return {bytes(), small_key_bytes};
  }
  std::string_view payload() const {
    return {key().data() + key().size(),
            is_extended() ? load_le<uint32_t>(bytes() + kPayloadSizeOffset) : small_payload_bytes};
  }
  char* payload_data() { return const_cast<char*>(payload().data()); }
  // The row is known not to exist.
  bool absent() const { return payload().empty(); }
  bool has(Flag flag) const { return (flags & flag) != 0; }
  void set(Flag flag) { flags = static_cast<uint8_t>(flags | flag); }
  void unset(Flag flag) { flags = static_cast<uint8_t>(flags & ~flag); }
  size_t allocated_bytes() const { return allocation(is_extended(), key().size() + payload().size()); }
  // A payload of that size fits into this allocation and would not waste a smaller one.
  bool fits(size_t payload_bytes) const {
    return allocation(is_extended(), key().size() + payload_bytes) == allocated_bytes() &&
           (is_extended() || payload_bytes <= UINT16_MAX);
  }
  // Precondition: fits().
  void resize_payload(size_t payload_bytes) {
    if (is_extended()) return store_le(bytes() + kPayloadSizeOffset, static_cast<uint32_t>(payload_bytes));
    small_payload_bytes = static_cast<uint16_t>(payload_bytes);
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
  static constexpr size_t kHeaderBytes = 20;  // without the struct's padding
  static constexpr uint8_t kExtended = UINT8_MAX;
  static constexpr size_t kPayloadSizeOffset = 4;
  static constexpr size_t kBucketOffset = 8;
  static constexpr size_t kExtensionBytes = 10;

  static constexpr size_t allocation(bool extended, size_t content) {
    return size_class(kHeaderBytes + (extended ? kExtensionBytes : 0) + content);
  }
  bool is_extended() const { return small_key_bytes == kExtended; }
  char* bytes() { return reinterpret_cast<char*>(this) + kHeaderBytes; }
  const char* bytes() const { return reinterpret_cast<const char*>(this) + kHeaderBytes; }
};

inline TableRow* TableRow::make(uint64_t sort_key, std::string_view key, size_t payload_bytes, bool element) {
  static_assert(offsetof(TableRow, flags) + sizeof(TableRow::flags) == kHeaderBytes);
  CHECK(key.size() < UINT32_MAX && payload_bytes < UINT32_MAX);
  const bool extended = element || key.size() >= kExtended || payload_bytes > UINT16_MAX;
  TableRow* row = static_cast<TableRow*>(::operator new(allocation(extended, key.size() + payload_bytes)));
  row->sort_key = sort_key;
  row->used_s = 0;
  row->dirty_index = 0;
  row->small_key_bytes = extended ? kExtended : static_cast<uint8_t>(key.size());
  row->flags = element ? kElement | kUsed : kUsed;
  if (extended) store_le(row->bytes(), static_cast<uint32_t>(key.size()));
  row->resize_payload(payload_bytes);
  key.copy(row->bytes() + (extended ? kExtensionBytes : 0), key.size());
  return row;
}

}  // namespace capstan::lmdb_store
