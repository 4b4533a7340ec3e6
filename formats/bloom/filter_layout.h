// The ids and values of a Bloom filter's elements (lmdb-store/FORMAT.md).
#pragma once

#include <algorithm>

#include "base/bytes.h"
#include "formats/bloom/layer.h"

namespace capstan::bloom {

template <size_t Size>
std::string_view view_of(const std::array<char, Size>& bytes) {
  return {bytes.data(), Size};
}

// --- BF.LOADCHUNK

// Only the first chunk puts this element. A DEL that removes any chunk's blocks also removes it.
inline constexpr std::string_view kLoadStartId = "\x01";
// Every chunk puts this one.
inline constexpr std::string_view kLoadProgressId = "\x02";
inline constexpr uint64_t kLastIterator = kAddressEnd;

struct LoadProgress {
  uint64_t source = 0;  // the hash of the dumped key's name
  uint64_t iterator = 0;

  bool operator==(const LoadProgress&) const = default;
  void encode(Encoder& out) const {
    out.u64(source);
    out.u64(iterator);
  }
  static LoadProgress decode(Decoder& in) { return {in.u64(), in.u64()}; }
};

// --- tallies

// Describes a layer, and counts the items that one log has added to it. A folded tally holds the sum of tallies that
// were removed. That sum is in its id and only the greatest counts, so concurrent folds do not count an item twice.
struct Tally {
  static constexpr char kTag = 3;
  static constexpr size_t kFoldedAt = 1 + Layer::kDescriptionBytes;
  static constexpr uint64_t kStrongOwner = 0;
  static constexpr uint64_t kMaxItems = uint64_t{1} << 44;  // counts saturate here, so that sums cannot overflow
  using Id = std::array<char, kFoldedAt + 1 + sizeof(uint64_t)>;
  using Value = std::array<char, 2 * sizeof(uint64_t)>;

  bool folded = false;
  uint64_t owner = kStrongOwner;  // or a writer's log, or the folded sum
  uint64_t items = 0;
  uint64_t written_ms = 0;

  static std::optional<Tally> parse(std::string_view id, std::string_view value) {
    if (id.size() != sizeof(Id) || value.size() != sizeof(Value) || id[0] != kTag || (id[kFoldedAt] & ~1) != 0)
      return std::nullopt;
    Decoder in(value);
    return Tally{id[kFoldedAt] != 0, load_be64(&id[kFoldedAt + 1]), std::min(in.u64(), kMaxItems), in.u64()};
  }
  // Precondition: parse() accepts the id.
  static std::string_view description_in(std::string_view id) { return id.substr(1, Layer::kDescriptionBytes); }

  Id id(const Layer& layer) const {
    Id bytes{kTag};
    layer.description().copy(&bytes[1], Layer::kDescriptionBytes);
    bytes[kFoldedAt] = folded ? 1 : 0;
    store_be64(&bytes[kFoldedAt + 1], owner);
    return bytes;
  }
  Value value() const {
    Value bytes;
    store_le(bytes.data(), items);
    store_le(bytes.data() + sizeof items, written_ms);
    return bytes;
  }
};

// --- blocks

// The high bit sorts blocks after all other elements. The low bit keeps the id from ending in 0.
inline std::array<char, sizeof(uint64_t)> block_id(uint64_t address) {
  std::array<char, sizeof(uint64_t)> id;
  store_be64(id.data(), uint64_t{1} << 63 | address << 1 | 1);
  return id;
}

// Returns nullopt for the id of another element.
inline std::optional<uint64_t> block_address(std::string_view id) {
  if (id.size() != sizeof(uint64_t)) return std::nullopt;
  const uint64_t address = (load_be64(id.data()) >> 1) % kAddressEnd;
  return id == view_of(block_id(address)) ? std::optional(address) : std::nullopt;
}

// A value of the wrong size reads as a full block, which cannot cause a false negative.
inline std::string_view block_in(std::string_view value) {
  static constexpr Block kFull = [] {
    Block block{};
    block.fill('\xff');
    return block;
  }();
  return value.size() == kBlockBytes ? value : view_of(kFull);
}

}  // namespace capstan::bloom
