// The compact containers that Redis stores as one RDB string.
#pragma once

#include <string>

#include "base/bytes.h"

namespace capstan::rdb {

enum class Packing : uint8_t { kListpack, kZiplist, kIntset, kZipmap };

class PackedReader {
 public:
  // `bytes` must outlive the reader.
  PackedReader(Packing packing, std::string_view bytes);

  bool at_end() const;
  // Integers are returned as text. The view is valid until the next call.
  std::string_view next();
  int64_t next_integer();

 private:
  std::string_view listpack_content();
  std::string_view ziplist_entry();
  std::string_view zipmap_entry();
  std::string_view text_of(int64_t number);

  const Packing packing_;
  Decoder in_;
  uint64_t declared_count_ = 0;
  uint64_t count_ = 0;
  uint64_t intset_width_ = 0;
  char digits_[20] = {};
};

class ListpackWriter {
 public:
  // Servers before Redis 8.8 and Valkey 9.1 need padding after entries of three particular sizes. Later ones refuse it.
  explicit ListpackWriter(bool pads = true) : pads_(pads) {}

  void add(std::string_view text);
  void add_integer(uint64_t bits);
  std::string finish() &&;

 private:
  void end_entry(size_t start);

  bool pads_;
  std::string bytes_ = std::string(6, '\0');  // the header: size and count
  uint64_t count_ = 0;
};

}  // namespace capstan::rdb
