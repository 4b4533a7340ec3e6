#include "formats/bloom/layer.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <vector>

#include "base/bytes.h"

namespace capstan::bloom {
namespace {

constexpr unsigned kPositionBits = 10;
constexpr unsigned kBlockBits = 1u << kPositionBits;
static_assert(kBlockBits == 8 * kBlockBytes);
constexpr unsigned kMaxParts = 8;
constexpr unsigned kMaxBitsPerPart = 20;
constexpr unsigned kCapacityBits = 48;

// One block reaches lower rates only with much more space, because the fullest blocks decide the rate.
constexpr double kMinPartRate = 1e-6;
constexpr double kMaxLayerRate = 0.25;

// The best number of bits per item for an average number of items per block.
struct Density {
  unsigned items = 0;
  unsigned bits = 0;
  double rate = 0;
};

// The false-positive rate of one block, by the number of its items.
using BlockRates = std::array<double, 512>;

BlockRates block_rates(unsigned bits) {
  const double stays_clear = std::pow(1 - 1.0 / kBlockBits, bits);
  BlockRates rates;
  double clear = 1;
  for (double& rate : rates) {
    rate = std::pow(1 - clear, bits);
    clear *= stays_clear;
  }
  return rates;
}

// The number of items in a block has a Poisson distribution.
double mean_rate(const BlockRates& rates, double mean_items) {
  double share = std::exp(-mean_items);
  double sum = 0;
  for (unsigned items = 0; items < rates.size() && items < 5 * mean_items; ++items) {
    sum += share * rates[items];
    share *= mean_items / (items + 1);
  }
  return sum;
}

// By rising rate, from below kMinPartRate to kMaxLayerRate.
std::vector<Density> compute_densities() {
  std::vector<BlockRates> rates;
  for (unsigned bits = 0; bits <= kMaxBitsPerPart; ++bits) rates.push_back(block_rates(bits));
  std::vector<Density> densities;
  for (Density at{.items = 20, .bits = kMaxBitsPerPart}; at.rate < kMaxLayerRate; ++at.items) {
    at.rate = mean_rate(rates[at.bits], at.items);
    while (mean_rate(rates[at.bits - 1], at.items) < at.rate) at.rate = mean_rate(rates[--at.bits], at.items);
    densities.push_back(at);
  }
  return densities;
}

Density density_for(double rate) {
  // block_rates() assumes the mean number of set bits, which understates a rate slightly.
  constexpr double kMargin = 0.95;
  static const std::vector<Density> densities = compute_densities();
  return *(std::ranges::upper_bound(densities.begin() + 1, densities.end(), kMargin * rate, {}, &Density::rate) - 1);
}

// The shares 1/2, 1/6, 1/12, … add up to 1. Halving would cost every further layer more than one bit per item.
double layer_rate(const Parameters& parameters, double number) {
  const double share = parameters.expansion == 0 ? 1 : 1 / ((number + 1) * (number + 2));
  return std::min(parameters.error_rate * share, kMaxLayerRate);
}

}  // namespace

Layer::Layer(const Parameters& parameters, uint16_t number, uint32_t salt) : parameters_(parameters), number_(number) {
  const double rate = layer_rate(parameters, number);
  parts_ = 1;
  while (std::pow(kMinPartRate, parts_) > rate) ++parts_;
  const Density density = density_for(std::pow(rate, 1.0 / parts_));
  // False positives do not count towards the capacity. The root leaves room for the uneven load of few blocks.
  const double items = static_cast<double>(parameters.capacity) / (1 - rate);
  blocks_per_part_ = static_cast<uint32_t>(std::ceil((items + 3 * std::sqrt(items)) / density.items));
  bits_per_part_ = static_cast<uint8_t>(density.bits);

  std::string bytes;
  Encoder out(bytes);
  out.u64_be(~std::bit_cast<uint64_t>(parameters.error_rate));
  out.u64_be(uint64_t{number} << kCapacityBits | parameters.capacity);
  out.u16(parameters.expansion);
  out.u8(parts_);
  out.u8(bits_per_part_);
  out.u32(blocks_per_part_);
  out.u32(salt);
  bytes.copy(description_.data(), kDescriptionBytes);
  seed_ = hash64(bytes);
}

std::optional<Layer> Layer::parse(std::string_view description) {
  if (description.size() != kDescriptionBytes) return std::nullopt;
  Decoder in(description);
  Layer layer;
  auto& [error_rate, capacity, expansion] = layer.parameters_;
  error_rate = std::bit_cast<double>(~in.u64_be());
  const uint64_t number_and_capacity = in.u64_be();
  layer.number_ = static_cast<uint16_t>(number_and_capacity >> kCapacityBits);
  capacity = number_and_capacity % (uint64_t{1} << kCapacityBits);
  expansion = in.u16();
  layer.parts_ = in.u8();
  layer.bits_per_part_ = in.u8();
  layer.blocks_per_part_ = in.u32();
  const auto from_one_to = [](uint64_t value, uint64_t last) { return value >= 1 && value <= last; };
  const bool valid = error_rate >= kMinErrorRate && error_rate < 1 && from_one_to(capacity, kMaxCapacity) &&
                     expansion <= kMaxExpansion && from_one_to(layer.parts_, kMaxParts) &&
                     from_one_to(layer.bits_per_part_, kMaxBitsPerPart) && layer.blocks_per_part_ != 0;
  if (!valid) return std::nullopt;
  description.copy(layer.description_.data(), kDescriptionBytes);
  layer.seed_ = hash64(description);
  return layer;
}

Layer Layer::next(uint64_t salt) const {
  Parameters grown = parameters_;
  grown.capacity = std::min(capacity() * expansion(), kMaxCapacity);
  return {grown, static_cast<uint16_t>(std::min(number_ + 1, UINT16_MAX)), static_cast<uint32_t>(mix64(seed_, salt))};
}

// If the addresses of two layers overlap by chance, their blocks have more bits set. That loses no item.
Probe::Probe(const Layer& layer, unsigned part, Hash128 item)
    : words_{Random(item.low + layer.seed_ + part), Random(item.high + layer.seed_ + part)},
      bits_(layer.bits_per_part_) {
  const uint64_t blocks = layer.blocks_per_part_;
  const auto block = static_cast<uint64_t>(static_cast<unsigned __int128>(words_.next()) * blocks >> 64);
  address_ = layer.seed_ % (kAddressEnd / 2) + part * blocks + block;
}

template <typename Test>
bool Probe::all_bits(Test test) const {
  Words words = words_;
  uint64_t word = 0;
  for (unsigned i = 0; i < bits_; ++i, word >>= kPositionBits) {
    if (i % (64 / kPositionBits) == 0) word = words.next();
    if (!test(word % kBlockBits / 8, static_cast<char>(1u << word % 8))) return false;
  }
  return true;
}

bool Probe::is_set_in(const char* block) const {
  return all_bits([block](size_t byte, char mask) { return (block[byte] & mask) != 0; });
}

void Probe::set_in(Block& block) const {
  all_bits([&block](size_t byte, char mask) {
    block[byte] |= mask;
    return true;
  });
}

}  // namespace capstan::bloom
