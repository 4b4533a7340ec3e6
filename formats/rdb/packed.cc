#include "formats/rdb/packed.h"

#include <algorithm>
#include <bit>
#include <charconv>

#include "base/number_text.h"
#include "formats/rdb/input.h"

namespace capstan::rdb {
namespace {

constexpr uint64_t kUncounted = 0xffff;
constexpr char kTerminator = '\xff';
constexpr uint8_t kLongZipmapLength = 254;
constexpr const char* kBadContainer = "invalid listpack, ziplist, zipmap or intset";

// A listpack entry ends with its own size, at 7 bits per byte.
size_t back_length_bytes(uint64_t size) { return (std::bit_width(size | 1) + 6) / 7; }

// Redis 7.0 puts a zero byte before the sizes 2^14 - 1, 2^21 - 1 and 2^28 - 1. Redis 8.8 and Valkey 9 do not.
size_t padded_back_length_bytes(uint64_t size) { return size < 128 ? 1 : back_length_bytes(size + 1); }

}  // namespace

PackedReader::PackedReader(Packing packing, std::string_view bytes) : packing_(packing), in_(bytes) {
  if (packing == Packing::kIntset) {
    intset_width_ = in_.u32();
    declared_count_ = in_.u32();
    require(intset_width_ == 2 || intset_width_ == 4 || intset_width_ == 8, kBadContainer);
  } else if (packing == Packing::kZipmap) {
    require(bytes.ends_with(kTerminator), kBadContainer);
    in_ = Decoder(bytes.substr(0, bytes.size() - 1));
    const uint64_t pairs = in_.u8();
    declared_count_ = pairs >= kLongZipmapLength ? kUncounted : 2 * pairs;
  } else {
    require(bytes.ends_with(kTerminator), kBadContainer);
    in_ = Decoder(bytes.substr(0, bytes.size() - 1));
    require(in_.u32() == bytes.size(), kBadContainer);
    if (packing == Packing::kZiplist) in_.u32();  // the offset of the last entry
    declared_count_ = in_.u16();
  }
  require(in_.ok(), kBadContainer);
}

bool PackedReader::at_end() const {
  if (!in_.done()) return false;
  require(count_ == declared_count_ || declared_count_ == kUncounted, kBadContainer);
  return true;
}

std::string_view PackedReader::next() {
  std::string_view entry;
  if (packing_ == Packing::kListpack) {
    const size_t before = in_.remaining();
    entry = listpack_content();
    if (in_.raw(back_length_bytes(before - in_.remaining())).starts_with('\0')) in_.u8();  // it was padded
  } else if (packing_ == Packing::kZipmap) {
    entry = zipmap_entry();
  } else {
    entry = packing_ == Packing::kZiplist ? ziplist_entry() : text_of(signed_integer(in_.raw(intset_width_)));
  }
  require(in_.ok(), kBadContainer);
  ++count_;
  return entry;
}

int64_t PackedReader::next_integer() {
  const std::optional<int64_t> number = parse_integer(next());
  require(number.has_value(), kBadContainer);
  return *number;
}

std::string_view PackedReader::text_of(int64_t number) {
  return {digits_, std::to_chars(digits_, digits_ + sizeof digits_, number).ptr};
}

std::string_view PackedReader::listpack_content() {
  const int head = in_.u8();
  if (head < 0x80) return text_of(head);
  if (head < 0xc0) return in_.raw(head & 0x3f);
  if (head < 0xe0) return text_of((((head & 0x1f) << 8 | in_.u8()) ^ 0x1000) - 0x1000);  // 13 bits, signed
  if (head < 0xf0) return in_.raw((head & 0x0f) << 8 | in_.u8());
  if (head == 0xf0) return in_.raw(in_.u32());
  require(head <= 0xf4, kBadContainer);
  constexpr size_t kWidths[] = {2, 3, 4, 8};
  return text_of(signed_integer(in_.raw(kWidths[head - 0xf1])));
}

std::string_view PackedReader::ziplist_entry() {
  if (in_.u8() == 0xfe) in_.u32();  // the size of the previous entry
  const int head = in_.u8();
  if (head < 0x40) return in_.raw(head);
  if (head < 0x80) return in_.raw((head & 0x3f) << 8 | in_.u8());
  if (head == 0x80) return in_.raw(std::byteswap(in_.u32()));
  if (head > 0xf0 && head < 0xfe) return text_of(head - 0xf1);
  if (head == 0xfe) return text_of(signed_integer(in_.raw(1)));
  require(head >= 0xc0 && (head & 0x0f) == 0, kBadContainer);
  constexpr size_t kWidths[] = {2, 4, 8, 3};
  return text_of(signed_integer(in_.raw(kWidths[(head - 0xc0) >> 4])));
}

// Fields and values alternate. A value may be followed by unused bytes.
std::string_view PackedReader::zipmap_entry() {
  const uint8_t head = in_.u8();
  require(head <= kLongZipmapLength, kBadContainer);
  const size_t size = head == kLongZipmapLength ? in_.u32() : head;
  const size_t unused = count_ % 2 == 1 ? in_.u8() : 0;
  const std::string_view entry = in_.raw(size);
  in_.raw(unused);
  return entry;
}

void ListpackWriter::add(std::string_view text) {
  const size_t start = bytes_.size();
  Encoder out(bytes_);
  if (text.size() < 0x40) {
    out.u8(0x80 | text.size());
  } else if (text.size() < 0x1000) {
    out.u8(0xe0 | text.size() >> 8);
    out.u8(text.size());
  } else {
    out.u8(0xf0);
    out.u32(text.size());
  }
  out.raw(text);
  end_entry(start);
}

void ListpackWriter::add_integer(uint64_t bits) {
  const size_t start = bytes_.size();
  Encoder out(bytes_);
  if (bits < 0x80) {
    out.u8(bits);
  } else if (bits + 0x8000 <= 0xffff) {
    out.u8(0xf1);
    out.u16(bits);
  } else {
    out.u8(0xf4);
    out.u64(bits);
  }
  end_entry(start);
}

void ListpackWriter::end_entry(size_t start) {
  require(bytes_.size() < UINT32_MAX, "a stream node exceeds 4 GiB");
  const size_t size = bytes_.size() - start;
  const size_t groups = pads_ ? padded_back_length_bytes(size) : back_length_bytes(size);
  for (size_t i = 1; i <= groups; ++i) Encoder(bytes_).u8((size >> 7 * (groups - i) & 0x7f) | (i > 1 ? 0x80 : 0));
  ++count_;
}

std::string ListpackWriter::finish() && {
  bytes_ += kTerminator;
  store_le(bytes_.data(), static_cast<uint32_t>(bytes_.size()));
  store_le(bytes_.data() + 4, static_cast<uint16_t>(std::min(count_, kUncounted)));
  return std::move(bytes_);
}

}  // namespace capstan::rdb
