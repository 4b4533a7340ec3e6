// One layer of a Bloom filter: its size, and the bits that stand for an item. Pure. The description and the choice of
// bits are stored formats (lmdb-store/FORMAT.md).
//
// A layer has one or more parts with the same number of blocks. An item sets a few bits in one block of each part.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

#include "base/hash.h"
#include "base/random.h"

namespace capstan::bloom {

inline constexpr size_t kBlockBytes = 128;
inline constexpr double kMinErrorRate = 1e-24;
inline constexpr uint64_t kMaxCapacity = uint64_t{1} << 36;  // of one layer
inline constexpr uint16_t kMaxExpansion = 32768;
// All blocks have lower addresses. A JavaScript number holds them exactly.
inline constexpr uint64_t kAddressEnd = uint64_t{1} << 52;

using Block = std::array<char, kBlockBytes>;

struct Parameters {
  double error_rate = 0.01;  // of the whole filter
  uint64_t capacity = 100;
  uint16_t expansion = 2;  // 0: the filter does not grow
};

class Layer {
 public:
  static constexpr size_t kDescriptionBytes = 28;

  // Precondition: the parameters are within the limits above.
  explicit Layer(const Parameters& parameters) : Layer(parameters, 0, 0) {}
  // Returns nullopt for a malformed description.
  static std::optional<Layer> parse(std::string_view description);
  // The layer that follows this one. Different salts give layers that share no blocks. Precondition: expansion() > 0.
  Layer next(uint64_t salt) const;

  // Descriptions sort by falling error rate, and then in the order of growth.
  std::string_view description() const { return {description_.data(), description_.size()}; }
  uint64_t capacity() const { return parameters_.capacity; }
  uint16_t expansion() const { return parameters_.expansion; }
  unsigned parts() const { return parts_; }
  uint64_t bytes() const { return uint64_t{blocks_per_part_} * parts_ * kBlockBytes; }

 private:
  friend class Probe;

  Layer() = default;
  Layer(const Parameters& parameters, uint16_t number, uint32_t salt);

  Parameters parameters_;
  uint64_t seed_ = 0;
  uint32_t blocks_per_part_ = 0;
  uint16_t number_ = 0;
  uint8_t parts_ = 0;
  uint8_t bits_per_part_ = 0;
  std::array<char, kDescriptionBytes> description_{};
};

// An item's bits in one part of a layer.
class Probe {
 public:
  Probe(const Layer& layer, unsigned part, Hash128 item);

  uint64_t address() const { return address_; }
  bool is_set_in(const char* block) const;
  void set_in(Block& block) const;

 private:
  struct Words {
    Random low;
    Random high;
    uint64_t next() { return low.next() ^ high.next(); }
  };

  template <typename Test>
  bool all_bits(Test test) const;

  Words words_;
  uint64_t address_;
  unsigned bits_;
};

}  // namespace capstan::bloom
