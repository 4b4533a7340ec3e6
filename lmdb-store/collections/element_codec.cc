#include "lmdb-store/collections/element_codec.h"

#include <algorithm>
#include <bit>
#include <cmath>

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash.h"

namespace capstan::lmdb_store {

namespace {

enum ElementBit : uint8_t {
  kAdditive = 1,
  kAmended = 2,
  kGeneral = 4,
  kOtherLog = 8,
  kCounterBit = 16,
  kExpiresBit = 32,
  kDeadlineChangedBit = 64,
  kAllBits = 127
};

constexpr size_t kWordBytes = sizeof(uint64_t);
constexpr uint64_t kSignBit = uint64_t{1} << 63;

uint8_t bits_of(const ElementView& element, const ElementBase& base) {
  const int expires = element.deadline.at_ms != kNeverExpires ? kExpiresBit : 0;
  if (element.general) return static_cast<uint8_t>(kGeneral | expires);
  return static_cast<uint8_t>(
      expires | (element.deadline.changed != Hlc() ? kDeadlineChangedBit : 0) | (element.additive ? kAdditive : 0) |
      (element.additive && element.counter ? kCounterBit : 0) | (element.amended_last != 0 ? kAmended : 0) |
      (element.dot.log != base.dot.log ? kOtherLog : 0));
}

// Differences of unsigned numbers wrap, so that any two have one.
uint64_t difference(uint64_t value, uint64_t base) { return zigzag(static_cast<int64_t>(value - base)); }

uint64_t deadline_difference(const ElementView& element, const ElementBase& base) {
  return difference(static_cast<uint64_t>(element.deadline.at_ms), static_cast<uint64_t>(base.hlc.ms()));
}

// Everything behind the size.
size_t body_bytes(const ElementView& element, const ElementBase& base) {
  const size_t id = element.place.id.size();
  size_t bytes = varint_bytes(id) + id + element.value.size();
  if (element.deadline.at_ms != kNeverExpires) bytes += varint_bytes(deadline_difference(element, base));
  if (element.general) return bytes;
  if (element.deadline.changed != Hlc())
    bytes += varint_bytes(difference(element.deadline.changed.value, element.hlc.value));
  return bytes + varint_bytes(difference(element.dot.number, base.dot.number)) +
         varint_bytes(difference(element.hlc.value, base.hlc.value)) +
         (element.dot.log != base.dot.log ? sizeof(uint16_t) : 0) +
         (element.amended_last != 0 ? varint_bytes(element.amended_last - element.dot.number) : 0);
}

char* write_raw(char* to, std::string_view bytes) { return std::copy(bytes.begin(), bytes.end(), to); }

}  // namespace

Place place_by_id(ElementKind kind, std::string_view id) {
  if (kind == ElementKind::kJson) return {is_json_edit(id) ? 0 : std::max<uint64_t>(hash64(id), 1), id};
  return ordered_by_id(kind) ? place_by_position(id) : Place{hash64(id), id};
}

Place place_by_position(std::string_view id) {
  if (id.size() >= kWordBytes) return {load_be64(id.data()), id.substr(kWordBytes)};
  uint64_t word = 0;
  for (const char byte : id) word = word << 8 | static_cast<uint8_t>(byte);
  return {word << (8 * (kWordBytes - id.size()) % 64), id.substr(id.size())};
}

Place place_by_score(double score, std::string_view member) { return {ordered_score(score), member}; }

// IEEE 754 numbers of one sign compare as their bits do, negative ones in reverse.
uint64_t ordered_score(double score) {
  CHECK(!std::isnan(score), "a score is no number");
  const auto bits = std::bit_cast<uint64_t>(score == 0 ? 0.0 : score);
  return (bits & kSignBit) != 0 ? ~bits : bits | kSignBit;
}

double score_of(uint64_t ordered) {
  return std::bit_cast<double>((ordered & kSignBit) != 0 ? ordered & ~kSignBit : ~ordered);
}

// A position never ends in 0, so the zeros at the end of its word are padding.
std::string_view position_at(const Place& place, std::string& buffer) {
  const size_t bytes = kWordBytes + place.id.size();
  if (buffer.size() < bytes) buffer.resize(bytes);
  store_be64(buffer.data(), place.word);
  if (place.id.empty()) return {buffer.data(), kWordBytes - static_cast<size_t>(std::countr_zero(place.word)) / 8};
  write_raw(buffer.data() + kWordBytes, place.id);
  return {buffer.data(), bytes};
}

Place separator_between(const Place& left, const Place& right, bool low) {
  CHECK(left < right);
  if (left.word != right.word) return {low ? left.word + 1 : right.word, {}};
  const auto [differ, _] = std::mismatch(right.id.begin(), right.id.end(), left.id.begin(), left.id.end());
  return {right.word, right.id.substr(0, static_cast<size_t>(differ - right.id.begin()) + 1)};
}

size_t element_bytes(const ElementView& element, const ElementBase& base) {
  const size_t body = body_bytes(element, base);
  return 1 + varint_bytes(body) + body;
}

char* write_element(char* to, size_t bytes, const ElementView& element, const ElementBase& base) {
  const uint8_t bits = bits_of(element, base);
  *to++ = static_cast<char>(bits);
  size_t size_bytes = 1;
  while (varint_bytes(bytes - 1 - size_bytes) > size_bytes) ++size_bytes;
  to = store_varint(to, bytes - 1 - size_bytes);
  to = store_varint(to, element.place.id.size());
  to = write_raw(to, element.place.id);
  if ((bits & kExpiresBit) != 0) to = store_varint(to, deadline_difference(element, base));
  if (!element.general) {
    to = store_varint(to, difference(element.dot.number, base.dot.number));
    to = store_varint(to, difference(element.hlc.value, base.hlc.value));
    if ((bits & kOtherLog) != 0) {
      store_le(to, element.dot.log);
      to += sizeof element.dot.log;
    }
    if ((bits & kAmended) != 0) to = store_varint(to, element.amended_last - element.dot.number);
    if ((bits & kDeadlineChangedBit) != 0)
      to = store_varint(to, difference(element.deadline.changed.value, element.hlc.value));
  }
  return write_raw(to, element.value);
}

size_t element_bytes(const char* at) {
  const char* body = at + 1;
  const uint64_t size = load_varint(body);
  return static_cast<size_t>(body - at) + size;
}

std::string_view element_id(const char* at) {
  ++at;
  load_varint(at);
  const uint64_t size = load_varint(at);
  return {at, size};
}

[[gnu::flatten]] void read_element(const char* at, uint64_t word, const ElementBase& base, ElementView& element) {
  const auto bits = static_cast<uint8_t>(*at++);
  const uint64_t size = load_varint(at);
  const char* const end = at + size;
  const uint64_t id_size = load_varint(at);
  element.place.word = word;
  element.place.id = {at, id_size};
  element.dot = {};
  element.hlc = element.deadline.changed = {};
  element.amended_last = 0;
  element.deadline.at_ms = kNeverExpires;
  element.additive = (bits & kAdditive) != 0;
  element.counter = (bits & kCounterBit) != 0;
  at += id_size;
  if ((bits & kExpiresBit) != 0) [[unlikely]] {
    const auto after_base_ms = static_cast<uint64_t>(unzigzag(load_varint(at)));
    element.deadline.at_ms = static_cast<int64_t>(static_cast<uint64_t>(base.hlc.ms()) + after_base_ms);
  }
  element.general = (bits & kGeneral) != 0;
  if (!element.general) {
    element.dot.log = base.dot.log;
    element.dot.number = base.dot.number + static_cast<uint64_t>(unzigzag(load_varint(at)));
    element.hlc = Hlc{base.hlc.value + static_cast<uint64_t>(unzigzag(load_varint(at)))};
    if ((bits & kOtherLog) != 0) {
      element.dot.log = load_le<uint16_t>(at);
      at += sizeof element.dot.log;
    }
    if ((bits & kAmended) != 0) element.amended_last = element.dot.number + load_varint(at);
    if ((bits & kDeadlineChangedBit) != 0) [[unlikely]]
      element.deadline.changed = Hlc{element.hlc.value + static_cast<uint64_t>(unzigzag(load_varint(at)))};
  }
  element.value = {at, static_cast<size_t>(end - at)};
}

size_t checked_element(std::string_view bytes, const ElementBase& base) {
  Decoder in(bytes);
  const uint8_t bits = in.u8();
  if ((bits & ~kAllBits) != 0 || ((bits & kGeneral) != 0 && (bits & ~kExpiresBit) != kGeneral)) return 0;
  Decoder body(in.bytes());
  body.bytes();
  if ((bits & kExpiresBit) != 0) body.varint();
  if ((bits & kGeneral) == 0) {
    body.varint();
    body.varint();
    if ((bits & kOtherLog) != 0) body.u16();
    if ((bits & kAmended) != 0) body.varint();
    if ((bits & kDeadlineChangedBit) != 0) body.varint();
  }
  if (!in.ok() || !body.ok()) return 0;
  // What it says can be read now; it was not written here if it could be said in fewer bytes.
  const size_t size = bytes.size() - in.remaining();
  const ElementView element = read_element(bytes.data(), 0, base);
  return bits_of(element, base) == bits && element_bytes(element, base) == size ? size : 0;
}

}  // namespace capstan::lmdb_store
