#include "server/commands/data/bitmaps/bits.h"

#include <bit>
#include <cstring>

#include "base/bytes.h"
#include "base/vector_instructions.h"
#include "resp/number.h"

namespace capstan {
namespace {

constexpr size_t kWordBytes = sizeof(uint64_t);

constexpr uint64_t repeat(uint8_t byte) { return 0x0101010101010101u * byte; }

uint64_t count_in_word(const char* at) { return static_cast<uint64_t>(std::popcount(load_le<uint64_t>(at))); }

using BitVector [[gnu::vector_size(32)]] = uint64_t;

// Adds three bits at each position. The sum's low bit replaces `low`.
void add_bits(BitVector& carry, BitVector& low, const BitVector& a, const BitVector& b) {
  const BitVector odd = a ^ b;
  carry = (a & b) | (odd & low);
  low ^= odd;
}

uint64_t count_in_vector(const BitVector& bits) {
  return static_cast<uint64_t>(std::popcount(bits[0]) + std::popcount(bits[1]) + std::popcount(bits[2]) +
                               std::popcount(bits[3]));
}

// Adds 2^kLevel vectors to a binary counter for each bit position, whose digits are `digits`. This is the method of
// Harley and Seal: only the carry out of the highest digit has to be counted.
template <unsigned kLevel>
[[gnu::always_inline]] inline void add_vectors(const char* from, BitVector* digits, BitVector& carry) {
  if constexpr (kLevel == 0) {
    std::memcpy(&carry, from, sizeof carry);
  } else {
    BitVector first, second;
    add_vectors<kLevel - 1>(from, digits, first);
    add_vectors<kLevel - 1>(from + (sizeof(BitVector) << (kLevel - 1)), digits, second);
    add_bits(carry, digits[kLevel - 1], first, second);
  }
}

uint64_t count_set_bits(std::string_view bytes) {
  constexpr unsigned kDigits = 4;
  constexpr size_t kStepBytes = sizeof(BitVector) << kDigits;
  uint64_t count = 0;
  if (bytes.size() >= kStepBytes) {
    BitVector digits[kDigits] = {};
    for (; bytes.size() >= kStepBytes; bytes.remove_prefix(kStepBytes)) {
      BitVector carry;
      add_vectors<kDigits>(bytes.data(), digits, carry);
      count += count_in_vector(carry) << kDigits;
    }
    for (unsigned i = 0; i < kDigits; ++i) count += count_in_vector(digits[i]) << i;
  }
  for (; bytes.size() >= kWordBytes; bytes.remove_prefix(kWordBytes)) count += count_in_word(bytes.data());
  for (const char c : bytes) count += static_cast<uint64_t>(std::popcount(static_cast<uint8_t>(c)));
  return count;
}

uint8_t byte_at(std::string_view bytes, uint64_t index) { return static_cast<uint8_t>(bytes[index]); }

// The bits of one byte from `first` on, and those up to `last`, counted from the highest.
uint8_t mask_from(uint64_t first) { return static_cast<uint8_t>(0xff >> (first % 8)); }
uint8_t mask_to(uint64_t last) { return static_cast<uint8_t>(0xff << (7 - last % 8)); }

// Index of the first byte from `begin` on that is not `skipped`; `end` if there is none before it.
uint64_t skip_bytes(std::string_view bytes, uint8_t skipped, uint64_t begin, uint64_t end) {
  const uint64_t skipped_word = repeat(skipped);
  constexpr size_t kStepBytes = 8 * sizeof(BitVector);
  for (; begin + kStepBytes <= end; begin += kStepBytes) {
    BitVector others = {};
    for (size_t at = 0; at < kStepBytes; at += sizeof(BitVector)) {
      BitVector bits;
      std::memcpy(&bits, bytes.data() + begin + at, sizeof bits);
      others |= bits ^ skipped_word;
    }
    if ((others[0] | others[1] | others[2] | others[3]) != 0) break;
  }
  while (begin + kWordBytes <= end && load_le<uint64_t>(bytes.data() + begin) == skipped_word) begin += kWordBytes;
  while (begin < end && byte_at(bytes, begin) == skipped) ++begin;
  return begin;
}

}  // namespace

std::optional<uint64_t> parse_bit_offset(std::string_view text, uint64_t max_bytes, unsigned field_bits) {
  const bool in_fields = field_bits > 0 && text.starts_with('#');
  if (in_fields) text.remove_prefix(1);
  std::optional<int64_t> offset = resp::parse_integer(text);
  if (!offset || *offset < 0) return std::nullopt;
  if (in_fields && __builtin_mul_overflow(*offset, int64_t{field_bits}, &*offset)) return std::nullopt;
  if (static_cast<uint64_t>(*offset) / 8 >= max_bytes) return std::nullopt;
  return static_cast<uint64_t>(*offset);
}

uint64_t count_bits(std::string_view bytes) {
  return with_vector_instructions([bytes] { return count_set_bits(bytes); });
}

uint64_t count_bits(std::string_view bytes, uint64_t first, uint64_t last) {
  const uint64_t first_byte = first / 8;
  const uint64_t last_byte = last / 8;
  uint64_t count = count_bits(bytes.substr(first_byte, last_byte - first_byte + 1));
  // What stands in the first and the last byte outside the range.
  const auto before = static_cast<uint8_t>(byte_at(bytes, first_byte) & ~mask_from(first));
  const auto behind = static_cast<uint8_t>(byte_at(bytes, last_byte) & ~mask_to(last));
  count -= static_cast<uint64_t>(std::popcount(before));
  return count - static_cast<uint64_t>(std::popcount(behind));
}

std::optional<uint64_t> find_bit(std::string_view bytes, bool bit, uint64_t first, uint64_t last) {
  // Looks for a set bit; where a clear one is wanted, in the inverted bytes.
  const uint8_t inverted = bit ? 0x00 : 0xff;
  const uint64_t first_byte = first / 8;
  const uint64_t last_byte = last / 8;
  uint64_t at = first_byte;
  auto candidates = static_cast<uint8_t>((byte_at(bytes, at) ^ inverted) & mask_from(first));
  if (candidates == 0 && at < last_byte) {
    at = with_vector_instructions([=] { return skip_bytes(bytes, inverted, at + 1, last_byte); });
    candidates = static_cast<uint8_t>(byte_at(bytes, at) ^ inverted);
  }
  if (at == last_byte) candidates &= mask_to(last);
  if (candidates == 0) return std::nullopt;
  return at * 8 + static_cast<uint64_t>(std::countl_zero(candidates));
}

uint64_t load_bits(std::string_view bytes, uint64_t offset, unsigned bits) {
  // Up to 64 bits lie in up to 9 bytes.
  unsigned __int128 window = 0;
  const uint64_t first_byte = offset / 8;
  const uint64_t last_byte = (offset + bits - 1) / 8;
  for (uint64_t i = first_byte; i <= last_byte; ++i) window = window << 8 | (i < bytes.size() ? byte_at(bytes, i) : 0);
  const auto value = static_cast<uint64_t>(window >> (7 - (offset + bits - 1) % 8));
  return bits == 64 ? value : value & ((uint64_t{1} << bits) - 1);
}

void store_bits(char* bytes, uint64_t offset, unsigned bits, uint64_t value) {
  const unsigned __int128 mask = bits == 64 ? ~uint64_t{0} : (uint64_t{1} << bits) - 1;
  const unsigned shift = 7 - (offset + bits - 1) % 8;
  const unsigned __int128 cleared = mask << shift;
  const unsigned __int128 set = (value & mask) << shift;
  const uint64_t first_byte = offset / 8;
  unsigned distance = 0;
  for (uint64_t i = (offset + bits - 1) / 8 + 1; i-- > first_byte; distance += 8) {
    const auto kept = static_cast<uint8_t>(~(cleared >> distance));
    bytes[i] = static_cast<char>((static_cast<uint8_t>(bytes[i]) & kept) | static_cast<uint8_t>(set >> distance));
  }
}

}  // namespace capstan
