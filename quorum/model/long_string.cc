#include "quorum/model/long_string.h"

#include <algorithm>

#include "base/check.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/outlived.h"
#include "quorum/model/splice_list.h"

namespace capstan {
namespace {

using Action = ElementEffect::Action;

// Stands for any patch in an outline.
constexpr std::string_view kOutlinePatch{"\0\0\0\0", 4};

// A block's part of one patch (lmdb-store/FORMAT.md, "Key rows").
struct PatchSlice {
  Dot version;
  LogId log;  // of the amendment; 0 for the value of a bitmap version
  std::string_view patch;

  static PatchSlice decode(Decoder& in) {
    const PatchSlice slice{{LogId{in.u64()}, in.varint()}, LogId{in.u64()}, in.bytes()};
    CHECK(in.ok(), "a block of bit patches is malformed");
    return slice;
  }
  void append_to(std::string& block) const {
    Encoder out(block);
    out.u64(version.log.value);
    out.varint(version.number);
    out.u64(log.value);
    out.bytes(patch);
  }
};

const Versions& string_versions(const KeyState& state) { return state.find(ElementKind::kString)->versions; }

template <typename Range, typename Member, typename Value>
auto* find_by(Range& range, Member member, const Value& value) {
  const auto found = std::find_if(range.begin(), range.end(), [&](const auto& one) { return one.*member == value; });
  return found == range.end() ? nullptr : &*found;
}

bool is_incremented(const Version& version) {
  return version.additive || std::any_of(version.amendments.begin(), version.amendments.end(), [](const Amendment& a) {
           return !a.log.agreed() && (a.bits.empty() || a.sum != Number());
         });
}

// Whether the key reads as one base plus all patches, under every policy.
bool is_one_patched_value(const KeyState& state) {
  if (state.elements().size() > 2 || !state.find(ElementKind::kString) || state.has_type_conflict()) return false;
  if (!outlived_strings(state).empty()) return false;
  const Versions& versions = string_versions(state);
  const auto* const base = std::find_if_not(versions.begin(), versions.end(), is_delta);
  return std::all_of(versions.begin(), versions.end(), [&](const Version& version) {
    return !is_incremented(version) &&
           (base == versions.end() || &version == base || merges_into(version, *base, ElementKind::kString));
  });
}

// Whether every version and amendment that a slice may name is still there.
bool keeps_patch_owners(const Versions& before, const Versions& after) {
  return std::equal(before.begin(), before.end(), after.begin(), after.end(), [](const Version& a, const Version& b) {
    return std::all_of(a.amendments.begin(), a.amendments.end(), [&](const Amendment& old) {
      return find_by(b.amendments, &Amendment::log, old.log) != nullptr;
    });
  });
}

KeyState with_string_versions(const KeyState& state, Versions versions) {
  KeyState result;
  result.add({ElementKind::kString, {}, std::move(versions)});
  if (const ElementState* const ttl = state.find(ElementKind::kTtl)) result.add(*ttl);
  return result;
}

}  // namespace

bool LongString::can_hold(const KeyState& state) {
  if (!is_one_patched_value(state)) return false;
  uint64_t longest = 0;
  for (const Version& version : string_versions(state)) {
    longest = std::max(longest, is_delta(version) ? bit_patch_length(version.value) : version.value.size());
    for (const Amendment& amendment : version.amendments) longest = std::max(longest, bit_patch_length(amendment.bits));
  }
  return longest > kBlockBytes;
}

// Precondition: the range lies in one block.
std::string LongString::sum_of_patches(uint64_t begin, uint64_t end) {
  std::string sum;
  for (Decoder in(read_patches(static_cast<uint32_t>(begin / kBlockBytes))); !in.done();) {
    add_bit_patch(sum, slice_bit_patch(PatchSlice::decode(in).patch, begin, end));
  }
  return sum;
}

std::string LongString::read(uint64_t offset, uint64_t count) {
  if (offset >= size_) return {};
  std::string bytes(std::min(count, size_ - offset), '\0');
  read_base(offset, bytes);
  for (uint64_t at = offset, end = offset + bytes.size(); at < end;) {
    const uint64_t until = std::min(end, at - at % kBlockBytes + kBlockBytes);
    apply_bit_patch(sum_of_patches(at, until), offset, bytes);
    at = until;
  }
  return bytes;
}

std::string LongString::patch_for(uint64_t bit, bool on) {
  char byte = 0;
  read_base(bit / 8, {&byte, 1});
  return bit_patch_over_byte(byte, sum_of_patches(bit / 8, bit / 8 + 1), bit, on);
}

KeyState LongString::state() {
  Versions versions = string_versions(outline_);
  for (Version& version : versions) {
    if (version.origin == Origin::kBitmap) continue;
    version.value.resize(base_size_);
    read_base(0, version.value);
  }
  for (uint32_t block = 0; block * kBlockBytes < size_; ++block) {
    for (Decoder in(read_patches(block)); !in.done();) {
      const PatchSlice slice = PatchSlice::decode(in);
      Version* const version = find_by(versions, &Version::dot, slice.version);
      Amendment* const amendment = version ? find_by(version->amendments, &Amendment::log, slice.log) : nullptr;
      // A dropped write can leave the outline older than its blocks. The slot's digest reveals that.
      if (!amendment && !(version && slice.log == LogId())) continue;
      add_bit_patch(amendment ? amendment->bits : version->value, slice.patch);
    }
  }
  return with_string_versions(outline_, std::move(versions));
}

void LongString::assign(const KeyState& state) {
  Versions versions;
  for (const Version& whole : string_versions(state)) {
    Version& version = versions.emplace_back(Version{whole.dot, whole.hlc, false, {}, {}, whole.origin, whole.bound});
    if (whole.origin == Origin::kBitmap) {
      version.value = kOutlinePatch;
      add_patch(whole.dot, {}, whole.value);
    } else {
      splice_base(0, whole.value);
    }
    for (const Amendment& amendment : whole.amendments) {
      version.amendments.push_back({amendment.log, amendment.last, amendment.sum});
      if (!amendment.bits.empty()) version.amendments.back().bits = kOutlinePatch;
      add_patch(whole.dot, amendment.log, amendment.bits);
    }
  }
  outline_ = with_string_versions(state, std::move(versions));
}

bool LongString::join(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (effect.remove) return false;
  KeyEffect outlined;
  const ElementEffect* amend = nullptr;
  for (const ElementEffect& element : effect.elements) {
    ElementEffect& copy = outlined.elements.emplace_back(element);
    if (element.kind == ElementKind::kTtl) continue;
    const bool partial = element.action == Action::kRemove || element.action == Action::kBits || element.splices();
    if (element.kind != ElementKind::kString || !partial) return false;
    if (element.amends()) amend = &element;
    copy.value = element.action == Action::kBits ? kOutlinePatch : "";
    copy.offset = 0;
  }
  KeyState after = outline_;
  after.apply(outlined, head, replay);
  const Versions& before = string_versions(outline_);
  if (!is_one_patched_value(after) || !keeps_patch_owners(before, string_versions(after))) return false;
  // False if the anchor is gone, or a replay repeats the amendment.
  const bool amended = !std::equal(before.begin(), before.end(), string_versions(after).begin(),
                                   [](const Version& a, const Version& b) { return a.amendments == b.amendments; });
  outline_ = std::move(after);
  if (amend != nullptr && amended) write_amendment(*amend, head.dot);
  return true;
}

void LongString::write_amendment(const ElementEffect& amend, const Dot& record) {
  const Version* const anchor = find_by(string_versions(outline_), &Version::dot, amend.anchor);
  CHECK(anchor != nullptr);
  if (!amend.splices()) {
    // A record that patches its own put changes the value, and leaves no amendment.
    const bool own_put = find_by(anchor->amendments, &Amendment::log, record.log) == nullptr;
    add_patch(amend.anchor, own_put ? LogId() : record.log, amend.value);
  } else if (anchor->origin != Origin::kBitmap) {
    for_each_splice(amend, [this](uint64_t offset, std::string_view bytes) { splice_base(offset, bytes); });
  }
}

void LongString::splice_base(uint64_t offset, std::string_view bytes) {
  write_base(offset, bytes);
  base_size_ = std::max(base_size_, offset + bytes.size());
  size_ = std::max(size_, base_size_);
}

void LongString::add_patch(const Dot& version, LogId log, std::string_view patch) {
  for_each_patched_block(patch, kBlockBytes, [&](uint32_t block) {
    std::string sum, patches;
    for (Decoder in(read_patches(block)); !in.done();) {
      const PatchSlice slice = PatchSlice::decode(in);
      if (slice.version == version && slice.log == log) {
        sum = slice.patch;
      } else {
        slice.append_to(patches);
      }
    }
    add_bit_patch(sum, slice_bit_patch(patch, block * kBlockBytes, (block + 1) * kBlockBytes));
    PatchSlice{version, log, sum}.append_to(patches);
    write_patches(block, patches);
  });
  size_ = std::max(size_, bit_patch_length(patch));
}

}  // namespace capstan
