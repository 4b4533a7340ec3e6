// The kinds of elements that keys are made of, and the table of their properties. The join, the storage and the
// commands on whole keys need nothing else to know of a data type.
#pragma once

#include <cstdint>
#include <iterator>
#include <string_view>

namespace capstan {

// The numbers are part of the journal's and LMDB's format.
enum class ElementKind : uint8_t {
  kString = 0,    // the one element of a string; id empty
  kField = 1,     // hash: id = field, value = bytes
  kMember = 2,    // set: id = member, value empty
  kScore = 3,     // sorted set: id = member, value = the score, 8 bytes (IEEE 754 binary64, little-endian)
  kPosition = 4,  // list: id = position (see FORMAT.md), value = bytes
  kEntry = 5,     // stream: an entry, or a part of the stream's metadata or consumer groups (see FORMAT.md)
  kTtl = 6,       // any key: id empty, value = 8 bytes little-endian: Unix time in ms, or kNeverExpires
  kJson = 7,      // JSON document: a top-level member, or the document's structure (json_elements.h)
  kBloom = 8,     // Bloom filter: a block of bits, or the description of a layer
};

struct KindTraits {
  enum Property : uint8_t {
    kHasId = 1,
    kOrderedById = 2,  // by the bytes of the ids. An id of up to 8 bytes must not end in 0.
    kNumbers = 4,      // values may be incremented, and their siblings follow the key's policy
  };

  std::string_view type;  // as TYPE replies it
  std::string_view element;
  uint8_t properties = 0;
};

inline constexpr KindTraits kKindTraits[] = {
    {"string", "string", KindTraits::kNumbers},
    {"hash", "field", KindTraits::kHasId | KindTraits::kNumbers},
    {"set", "member", KindTraits::kHasId},
    {"zset", "score", KindTraits::kHasId | KindTraits::kNumbers},
    {"list", "list item", KindTraits::kHasId | KindTraits::kOrderedById},
    {"stream", "stream entry", KindTraits::kHasId | KindTraits::kOrderedById},
    {"none", "expiry"},
    {"ReJSON-RL", "JSON member", KindTraits::kHasId | KindTraits::kNumbers},
    {"MBbloom--", "filter part", KindTraits::kHasId | KindTraits::kOrderedById},
};
inline constexpr unsigned kElementKinds = std::size(kKindTraits);

// Precondition: the kind is known.
constexpr const KindTraits& kind_traits(ElementKind kind) { return kKindTraits[static_cast<unsigned>(kind)]; }
constexpr std::string_view kind_name(ElementKind kind) { return kind_traits(kind).type; }

// All of these are false for an unknown kind.
constexpr bool has_property(ElementKind kind, KindTraits::Property property) {
  return static_cast<unsigned>(kind) < kElementKinds && (kind_traits(kind).properties & property) != 0;
}
constexpr bool has_id(ElementKind kind) { return has_property(kind, KindTraits::kHasId); }
constexpr bool ordered_by_id(ElementKind kind) { return has_property(kind, KindTraits::kOrderedById); }
constexpr bool holds_numbers(ElementKind kind) { return has_property(kind, KindTraits::kNumbers); }
constexpr bool is_ordered(ElementKind kind) { return ordered_by_id(kind) || kind == ElementKind::kScore; }
constexpr bool is_data_type(ElementKind kind) { return kind == ElementKind::kString || has_id(kind); }

constexpr bool is_valid_id(ElementKind kind, std::string_view id) {
  if (!has_id(kind)) return id.empty();
  return !ordered_by_id(kind) || id.size() > sizeof(uint64_t) || (!id.empty() && id.back() != '\0');
}

}  // namespace capstan
