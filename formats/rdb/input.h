// Reads the lengths and strings of RDB from memory or from a stream. Memory grows with the bytes that arrive, never
// with a length that the input merely claims.
#pragma once

#include <algorithm>
#include <functional>
#include <string>

#include "base/bytes.h"
#include "formats/rdb/format.h"
#include "resp/output_buffer.h"

namespace capstan::rdb {

class Input {
 public:
  // Returns the next bytes, which stay valid until its next call; none at the end.
  using Source = std::function<std::string_view()>;

  Input(std::string_view bytes, uint64_t max_string_bytes) : max_string_bytes_(max_string_bytes), block_(bytes) {}
  Input(Source source, uint64_t max_string_bytes) : source_(std::move(source)), max_string_bytes_(max_string_bytes) {}

  // These three views are valid until the next read.
  std::string_view raw(uint64_t size) {
    if (size > block_.size() - used_) return raw_across_blocks(size);
    used_ += size;
    return {block_.data() + used_ - size, size};
  }
  std::string_view string() { return string_within(max_string_bytes_); }
  // Reads a string that is the text of a JSON document.
  std::string_view document() { return string_within(max_document_bytes_); }

  uint8_t byte() { return static_cast<uint8_t>(raw(1)[0]); }
  int64_t int64() { return static_cast<int64_t>(load_le<uint64_t>(raw(8).data())); }
  uint64_t length() { return length_from(byte()); }
  void skip_lengths(int count) {
    for (; count > 0; --count) length();
  }

  // For a reader that loads documents in parts, so that the limit on strings does not apply to them.
  void allow_long_documents() { max_document_bytes_ = std::max<uint64_t>(max_string_bytes_, 512 << 20); }
  uint64_t max_string_bytes() const { return max_string_bytes_; }
  bool at_end() { return used_ == block_.size() && !next_block(); }
  // The number and the checksum of the bytes read so far.
  uint64_t offset() const { return block_offset_ + used_; }
  uint64_t checksum() const;

 private:
  bool next_block();
  std::string_view raw_across_blocks(uint64_t size);
  uint64_t length_from(uint8_t first);
  std::string_view string_within(uint64_t max_bytes);
  std::string_view decompress(uint64_t max_bytes);

  Source source_;
  const uint64_t max_string_bytes_;
  uint64_t max_document_bytes_ = max_string_bytes_;
  std::string_view block_;
  size_t used_ = 0;
  uint64_t block_offset_ = 0;
  uint64_t crc_ = 0;  // of earlier blocks
  std::string joined_;
  std::string decoded_;
  resp::OutputBuffer decompressed_;  // its growth is watched during a command
};

// Reads a little-endian two's complement integer of up to 8 bytes.
int64_t signed_integer(std::string_view bytes);

}  // namespace capstan::rdb
