#include "formats/rdb/input.h"

#include <algorithm>
#include <bit>

#include "formats/rdb/checksum.h"

extern "C" {
#include <lzf.h>
}

namespace capstan::rdb {
namespace {

uint64_t checked_size(uint64_t size, uint64_t max_bytes) {
  if (size <= std::min<uint64_t>(max_bytes, UINT32_MAX)) return size;
  throw FormatError("a string of " + std::to_string(size) + " bytes exceeds proto-max-bulk-len");
}

}  // namespace

int64_t signed_integer(std::string_view bytes) {
  if (bytes.empty()) return 0;
  uint64_t value = 0;
  for (const char byte : bytes) value = value >> 8 | uint64_t{static_cast<uint8_t>(byte)} << 56;
  return static_cast<int64_t>(value) >> (64 - 8 * bytes.size());
}

uint64_t Input::checksum() const { return crc64(block_.substr(0, used_), crc_); }

bool Input::next_block() {
  if (!source_) return false;
  crc_ = checksum();
  block_offset_ += used_;
  used_ = 0;
  block_ = source_();
  return !block_.empty();
}

std::string_view Input::raw_across_blocks(uint64_t size) {
  joined_.clear();
  while (joined_.size() < size) {
    require(!at_end(), "unexpected end of data");
    const std::string_view part = block_.substr(used_, size - joined_.size());
    joined_ += part;
    used_ += part.size();
  }
  return joined_;
}

uint64_t Input::length_from(uint8_t first) {
  if (first < kLength14Bits) return first;
  if (first < kLength32Bits) return static_cast<uint64_t>(first - kLength14Bits) << 8 | byte();
  if (first == kLength32Bits) return std::byteswap(load_le<uint32_t>(raw(4).data()));
  require(first == kLength64Bits, "invalid length");
  return load_be64(raw(8).data());
}

std::string_view Input::string_within(uint64_t max_bytes) {
  const uint8_t first = byte();
  if (first == kStringCompressed) return decompress(max_bytes);
  if (first < kString8BitInteger || first > kStringCompressed) return raw(checked_size(length_from(first), max_bytes));
  decoded_ = std::to_string(signed_integer(raw(1u << (first - kString8BitInteger))));
  return decoded_;
}

std::string_view Input::decompress(uint64_t max_bytes) {
  constexpr uint64_t kBestRatio = 88;  // a back reference of 3 bytes yields at most 264
  const uint64_t compressed_size = checked_size(length(), max_bytes);
  const uint64_t size = checked_size(length(), max_bytes);
  require(size > 0 && size <= compressed_size * kBestRatio, "invalid compressed string");
  const std::string_view compressed = raw(compressed_size);
  char* const bytes = decompressed_.prepare(size);
  require(lzf_decompress(compressed.data(), compressed.size(), bytes, size) == size, "invalid compressed string");
  return {bytes, size};
}

}  // namespace capstan::rdb
