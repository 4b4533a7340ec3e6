// The byte grammar is in lmdb-store/FORMAT.md, "Records and versions".
#include <algorithm>

#include "quorum/model/bit_patch.h"
#include "quorum/model/element_value.h"
#include "quorum/model/version.h"

namespace capstan {

namespace {

enum Flag : uint8_t {
  kAdditive = 1,
  kAmended = 2,
  kVersionOrigin = 4 | 8,
  kVersionBound = 16,
  kVersionPatched = 32,
  kVersionDeadline = 64
};
constexpr unsigned kVersionOriginShift = 2;

bool has_patched_amendment(const Version& version) {
  return std::any_of(version.amendments.begin(), version.amendments.end(),
                     [](const Amendment& amendment) { return !amendment.bits.empty(); });
}

void encode_version(const Version& version, Encoder& out) {
  const bool patched = has_patched_amendment(version);
  out.u8(static_cast<uint8_t>((version.additive ? kAdditive : 0) | (version.amendments.empty() ? 0 : kAmended) |
                              static_cast<uint8_t>(version.origin) << kVersionOriginShift |
                              (version.bound.empty() ? 0 : kVersionBound) | (patched ? kVersionPatched : 0) |
                              (version.deadline.is_default() ? 0 : kVersionDeadline)));
  out.u64(version.dot.log.value);
  out.varint(version.dot.number);
  out.u64(version.hlc.value);
  out.bytes(version.value);
  if (!version.deadline.is_default()) encode_deadline(version.deadline, out);
  if (!version.bound.empty()) encode_dots(version.bound, out);
  if (version.amendments.empty()) return;
  out.varint(version.amendments.size());
  for (const Amendment& amendment : version.amendments) {
    out.u64(amendment.log.value);
    out.varint(amendment.last);
    if (!amendment.log.agreed()) amendment.sum.encode(out);
    if (patched) out.bytes(amendment.bits);
  }
}

void decode_amendments(Decoder& in, bool patched, Version& version) {
  LogId before;
  uint64_t left = in.varint();
  if (left == 0) in.fail();
  for (; left != 0 && in.ok(); --left) {
    Amendment& amendment = version.amendments.emplace_back();
    amendment.log.value = in.u64();
    amendment.last = in.varint();
    if (!amendment.log.agreed()) amendment.sum = Number::decode(in);
    if (patched) amendment.bits = in.bytes();
    if (!amendment.bits.empty() && !is_bit_patch(amendment.bits)) in.fail();
    if (amendment.log <= before || amendment.last == 0) in.fail();
    before = amendment.log;
  }
}

void decode_version(Decoder& in, Version& version) {
  const uint8_t flags = in.u8();
  if ((flags & ~(kAdditive | kAmended | kVersionOrigin | kVersionBound | kVersionPatched | kVersionDeadline)) != 0)
    in.fail();
  version.origin = static_cast<Origin>((flags & kVersionOrigin) >> kVersionOriginShift);
  version.additive = (flags & kAdditive) != 0;
  version.dot.log.value = in.u64();
  version.dot.number = in.varint();
  version.hlc.value = in.u64();
  version.value = in.bytes();
  if (!fits_origin(version.origin, ElementKind::kString, version.additive, version.value)) in.fail();
  if ((flags & kVersionDeadline) != 0) version.deadline = decode_deadline(in);
  if ((flags & kVersionBound) != 0) {
    decode_dots(in, version.bound);
    if (!std::binary_search(version.bound.begin(), version.bound.end(), version.dot)) in.fail();
  }
  version.amendments.clear();
  const bool patched = (flags & kVersionPatched) != 0;
  if ((flags & kAmended) != 0) decode_amendments(in, patched, version);
  if (patched != has_patched_amendment(version)) in.fail();
  if (version.dot.log == LogId() || version.dot.number == 0) in.fail();
}

}  // namespace

void encode_versions(const Versions& versions, Encoder& out) {
  out.varint(versions.size());
  for (const Version& version : versions) encode_version(version, out);
}

std::optional<VersionView> single_version(std::string_view encoded) {
  Decoder in(encoded);
  if (in.varint() != 1 || (in.u8() & kAdditive) != 0) return std::nullopt;
  const VersionView version{{LogId{in.u64()}, in.varint()}, Hlc{in.u64()}, in.bytes()};
  return in.ok() ? std::optional(version) : std::nullopt;
}

bool decode_versions(Decoder& in, Versions& out) {
  out.clear();
  Dot before;
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) {
    Version& version = out.emplace_back();
    decode_version(in, version);
    if (version.dot <= before) in.fail();
    before = version.dot;
  }
  return in.ok();
}

}  // namespace capstan
