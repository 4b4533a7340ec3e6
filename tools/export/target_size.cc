#include "tools/export/target_size.h"

#include <algorithm>
#include <bit>

#include "base/number_text.h"

namespace capstan::tools {
namespace {

// jemalloc has four size classes for each power of two.
uint64_t allocated(uint64_t bytes) {
  const uint64_t step = std::max<uint64_t>(std::bit_floor(bytes) / 4, 16);
  return (bytes + step - 1) / step * step;
}

uint64_t string_bytes(uint64_t length) { return allocated(length + 4); }

uint64_t value_length(const backup::ElementImage& element) {
  return element.siblings.empty() ? 0 : element.siblings[0].bytes.size();
}

bool fits_listpack(const KeyDelta& delta) {
  constexpr size_t kMaxEntries = 128;
  constexpr size_t kMaxValueBytes = 64;
  return delta.replaces && delta.elements.size() <= kMaxEntries &&
         std::ranges::all_of(delta.elements, [](const auto& each) {
           return std::max<uint64_t>(each.id.size(), value_length(each)) <= kMaxValueBytes;
         });
}

bool fits_intset(const KeyDelta& delta) {
  constexpr size_t kMaxMembers = 512;
  return delta.replaces && delta.elements.size() <= kMaxMembers &&
         std::ranges::all_of(delta.elements, [](const auto& each) { return parse_integer(each.id).has_value(); });
}

uint64_t element_bytes(const backup::ElementImage& element, bool is_packed) {
  constexpr uint64_t kEntryBytes = 40;  // in a hash table
  constexpr uint64_t kSkipListBytes = 56;
  constexpr uint64_t kPackedBytes = 6;
  const uint64_t name = element.id.size();
  const uint64_t value = value_length(element);
  const uint64_t packed = (name + value + kPackedBytes) * 9 / 8;
  const uint64_t ttl = element.expire_at_ms == kNeverExpires ? 0 : 2 * kEntryBytes + string_bytes(name);
  switch (element.kind) {
    case ElementKind::kString:
      return string_bytes(value);
    case ElementKind::kField:
      return ttl + (is_packed ? packed : kEntryBytes + string_bytes(name) + string_bytes(value));
    case ElementKind::kMember:
      return is_packed ? packed - kPackedBytes / 2 : kEntryBytes + string_bytes(name);
    case ElementKind::kScore:
      return is_packed ? packed : kEntryBytes + kSkipListBytes + string_bytes(name);
    case ElementKind::kJson:
      return 2 * packed;
    case ElementKind::kBloom:
      return 0;
    default:
      return packed;
  }
}

}  // namespace

void TargetSize::add(const ChangeBatch& batch) {
  for (Database database = 0; database < kUserDatabases; ++database) {
    for (const auto& [name, key] : batch.database(database).keys) add_key(KeyDelta(key.changes));
  }
}

void TargetSize::add_key(const KeyDelta& delta) {
  constexpr uint64_t kKeyBytes = 56;
  constexpr uint64_t kTtlBytes = 64;  // Redis' entry, and the export's
  constexpr uint64_t kContainerBytes = 128;
  const bool is_set = delta.kind == ElementKind::kMember;
  const bool is_packed = is_set ? (packs_sets_ && fits_listpack(delta)) || fits_intset(delta) : fits_listpack(delta);
  if (delta.replaces) {
    const bool has_index = delta.kind == ElementKind::kPosition || delta.kind == ElementKind::kEntry;
    const bool has_container = has_index || (is_set && !is_packed);
    bytes_ +=
        (kKeyBytes + string_bytes(delta.key.size()) + (has_container ? kContainerBytes : 0)) * (has_index ? 2 : 1);
    const bool expires = delta.expire_at_ms != kNeverExpires;
    bytes_ += expires ? kTtlBytes + delta.key.size() : 0;
    expiring_keys_ += expires;
  }
  for (const backup::ElementImage& element : delta.elements) bytes_ += element_bytes(element, is_packed);
  for (const std::string_view splice : delta.splices) bytes_ += splice.size();
}

// The export keeps the real TTLs in one hash for each slot.
uint64_t TargetSize::bytes() const {
  constexpr uint64_t kHashBytes = 104;
  return bytes_ + std::min<uint64_t>(expiring_keys_, kSlots) * kHashBytes;
}

}  // namespace capstan::tools
