#include "lmdb-store/backend/entry_compression.h"

#include <lz4.h>

#include <algorithm>

#include "lmdb-store/backend/entry_checksum.h"

namespace capstan::lmdb_store {
namespace {

constexpr size_t kMinCompressedValue = 256;
constexpr size_t kMaxCompressedValue = 1 << 20;  // bounds the buffers
constexpr size_t kLengthBytes = sizeof(uint32_t);

// The largest compressed size that is worth storing. LMDB rounds a value above half a page up to whole pages, so such a
// value must also lose a page.
size_t useful_size(size_t key_bytes, size_t value_bytes, size_t page_bytes) {
  constexpr size_t kOverhead = 18 + EntryChecksum::kBytes;
  const size_t smaller = value_bytes - value_bytes / 8;
  const size_t full_pages = (value_bytes + kOverhead - 1) / page_bytes;
  return std::min(smaller, (full_pages == 0 ? page_bytes / 2 - key_bytes : full_pages * page_bytes) - kOverhead);
}

}  // namespace

std::optional<std::string_view> compress_entry(Table table, size_t key_bytes, std::string_view value, size_t page_bytes,
                                               std::string& buffer) {
  if (value.size() < kMinCompressedValue || value.size() > kMaxCompressedValue) return std::nullopt;
  if (table != Table::kKeys && table != Table::kElements) return std::nullopt;
  buffer.resize(useful_size(key_bytes, value.size(), page_bytes));
  store_le(buffer.data(), static_cast<uint32_t>(value.size()));
  const int bytes = LZ4_compress_default(value.data(), buffer.data() + kLengthBytes, static_cast<int>(value.size()),
                                         static_cast<int>(buffer.size() - kLengthBytes));
  if (bytes <= 0) return std::nullopt;
  return std::string_view(buffer).substr(0, kLengthBytes + static_cast<size_t>(bytes));
}

bool decompress_entry(std::string_view compressed, std::string& value) {
  Decoder in(compressed);
  const uint32_t length = in.u32();
  const std::string_view block = in.rest();
  if (length > kMaxCompressedValue || block.size() >= length) return false;
  value.resize(length);
  const auto expected = static_cast<int>(length);
  return LZ4_decompress_safe(block.data(), value.data(), static_cast<int>(block.size()), expected) == expected;
}

}  // namespace capstan::lmdb_store
