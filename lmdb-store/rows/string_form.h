// The compact payload of a key row (FORMAT.md, "Key rows"): a string with one version, plain or additive, no writer's
// contribution, at most one version of a TTL. Almost every string is that; the hot path reads and rewrites it in
// place. Everything else is kept in the general form (quorum's KeyState).
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <string_view>

#include "base/bytes.h"
#include "base/hlc.h"
#include "quorum/model/record.h"

namespace capstan::lmdb_store {

// The first byte of a key row's payload.
enum ShapeBit : uint8_t {
  kShapeAdditive = 1,
  kShapeAmended = 2,  // the version's own log changed the value in place: the number of the last amendment follows
  kShapeTtl = 4,      // a version of the ttl element follows
  kShapeChunked = 8,  // the value lies in element rows: generation and size follow
  kShapeInline = 16,  // a collection whose elements lie here (collection_form.h)
  kShapeMarked = 32,  // the version's Origin is kCounter if it is additive, else kSet
  kShapeLarge = 64,   // a collection whose elements lie in pages
  kShapeGeneral = 128,
  kNoString = kShapeInline | kShapeLarge | kShapeGeneral,
  kShapeShort = kShapeInline | kShapeLarge,  // both together: a string with a short head; never in StringForm::shape
};

// Strings longer than this lie in chunks of this size, so that a splice costs what it changes.
inline constexpr uint64_t kChunkBytes = 64 * 1024;

struct LogNumber {
  uint16_t log = 0;  // index in the environment's dictionary of logs
  uint64_t number = 0;
};

inline uint16_t read_log_index(Decoder& in) {
  const uint64_t index = in.varint();
  if (index > UINT16_MAX) in.fail();
  return static_cast<uint16_t>(index);
}

struct StringForm {
  uint8_t shape = 0;
  LogNumber dot;
  Hlc hlc;
  uint64_t amended_last = 0;  // kShapeAmended: number in the dot's log
  LogNumber ttl_dot;          // kShapeTtl
  Hlc ttl_hlc;
  int64_t expire_at_ms = kNeverExpires;
  uint64_t generation = 0;  // kShapeChunked
  uint64_t size = 0;        // bytes of the whole value
  std::string_view value;   // unless chunked

  bool has(ShapeBit bit) const { return (shape & bit) != 0; }
  Origin origin() const {
    if (!has(kShapeMarked)) return Origin::kUnmarked;
    return has(kShapeAdditive) ? Origin::kCounter : Origin::kSet;
  }
  // The SET outranks the TTL beside it. Such a key is stored in the general form, so readers need not check.
  bool hides_ttl() const { return has(kShapeTtl) && origin() == Origin::kSet && ttl_hlc < hlc; }
};

// The shape bits of a new version. Precondition: the origin is not kBitmap.
inline uint8_t version_shape(bool additive, Origin origin) {
  return static_cast<uint8_t>((additive ? kShapeAdditive : 0) | (origin == Origin::kUnmarked ? 0 : kShapeMarked));
}

// A short head's second byte has the size of the dot's number in its lowest three bits, and above them its log.
inline constexpr uint16_t kLogFollows = 31;
inline constexpr size_t kMinShortHeadBytes = 3 + sizeof(Hlc);
inline constexpr size_t kMaxShortHeadBytes = 2 + 4 * sizeof(uint64_t) + 6 * kMaxVarintBytes;

// The slow paths of parse_string_form().
bool parse_long_string_form(std::string_view payload, StringForm& form);
bool parse_optional_fields(Decoder in, StringForm& form);

// Returns false if the payload is in another form, or is malformed.
[[gnu::always_inline]] inline bool parse_string_form(std::string_view payload, StringForm& form) {
  if (payload.size() < kMinShortHeadBytes) return false;
  const auto shape = static_cast<uint8_t>(payload[0]);
  if ((shape & kNoString) != kShapeShort) return (shape & kNoString) == 0 && parse_long_string_form(payload, form);
  const auto sizes = static_cast<uint8_t>(payload[1]);
  const size_t more = sizes & 7;
  if (payload.size() < kMinShortHeadBytes + more) return false;
  form.shape = static_cast<uint8_t>(shape & ~kShapeShort);
  form.dot.log = sizes >> 3;
  form.dot.number = load_le<uint64_t>(payload.data() + 2) & UINT64_MAX >> (56 - 8 * more);
  form.hlc = Hlc{load_le<uint64_t>(payload.data() + 3 + more)};
  form.amended_last = 0;
  form.expire_at_ms = kNeverExpires;
  payload.remove_prefix(kMinShortHeadBytes + more);
  if ((shape & (kShapeAmended | kShapeTtl | kShapeChunked)) != 0 || form.dot.log == kLogFollows)
    return parse_optional_fields(Decoder(payload), form);
  form.value = payload;
  form.size = payload.size();
  return true;
}

// Writes the short head, for which `to` has kMaxShortHeadBytes. Returns its end.
inline char* write_string_head(char* to, const StringForm& form) {
  const auto write_u64 = [&to](uint64_t value, size_t bytes = sizeof(uint64_t)) {
    store_le(to, value);
    to += bytes;
  };
  const auto write_difference = [&to](uint64_t value, uint64_t base) {
    to = store_varint(to, zigzag(static_cast<int64_t>(value - base)));
  };
  const auto more = static_cast<unsigned>(std::bit_width(form.dot.number | 1) - 1) / 8;
  *to++ = static_cast<char>(form.shape | kShapeShort);
  *to++ = static_cast<char>(std::min(form.dot.log, kLogFollows) << 3 | more);
  write_u64(form.dot.number, 1 + more);
  write_u64(form.hlc.value);
  if (form.dot.log >= kLogFollows) to = store_varint(to, form.dot.log);
  if (form.has(kShapeAmended)) write_difference(form.amended_last, form.dot.number);
  if (form.has(kShapeTtl)) {
    to = store_varint(to, form.ttl_dot.log);
    write_difference(form.ttl_dot.number, form.dot.number);
    write_difference(form.ttl_hlc.value, form.hlc.value);
    write_difference(static_cast<uint64_t>(form.expire_at_ms), static_cast<uint64_t>(form.hlc.ms()));
  }
  if (form.has(kShapeChunked)) {
    write_u64(form.generation);
    write_u64(form.size);
  }
  return to;
}

}  // namespace capstan::lmdb_store
