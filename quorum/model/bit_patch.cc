#include "quorum/model/bit_patch.h"

#include <algorithm>
#include <array>
#include <bit>

#include "base/bytes.h"
#include "quorum/model/record.h"

namespace capstan {
namespace {

constexpr size_t kPatchHeaderBytes = 4;
constexpr size_t kPatchEntryBytes = 16;
constexpr unsigned kPatchWordBits = 64;

// The bits of one 64-bit word that share a counter value. The highest bit of `mask` is the word's first.
struct PatchEntry {
  uint32_t word = 0;
  uint32_t counter = 0;  // two's complement; wraps, so that addition stays associative
  uint64_t mask = 0;
};

class PatchReader {
 public:
  explicit PatchReader(std::string_view patch) {
    if (patch.empty()) return;
    length_ = load_le<uint32_t>(patch.data());
    entries_ = patch.substr(kPatchHeaderBytes);
  }

  // The minimum length of the patched string, in bytes.
  uint32_t length() const { return length_; }
  bool done() const { return entries_.empty(); }
  uint32_t next_word() const { return done() ? UINT32_MAX : load_le<uint32_t>(entries_.data()); }
  PatchEntry take() {
    const char* const at = entries_.data();
    entries_.remove_prefix(kPatchEntryBytes);
    return {load_le<uint32_t>(at), load_le<uint32_t>(at + 4), load_le<uint64_t>(at + 8)};
  }
  // Skips the entries below `word` and returns their bytes.
  std::string_view take_below(uint32_t word) {
    size_t low = 0;
    for (size_t high = next_word() < word ? entries_.size() / kPatchEntryBytes : 0; low < high;) {
      const size_t middle = (low + high) / 2;
      if (load_le<uint32_t>(entries_.data() + middle * kPatchEntryBytes) < word) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    const std::string_view below = entries_.substr(0, low * kPatchEntryBytes);
    entries_.remove_prefix(below.size());
    return below;
  }
  size_t remaining_bytes() const { return entries_.size(); }

 private:
  uint32_t length_ = 0;
  std::string_view entries_;
};

void write_patch_entry(const PatchEntry& entry, Encoder& out) {
  out.u32(entry.word);
  out.u32(entry.counter);
  out.u64(entry.mask);
}

// Indexed by the bit's position in a mask.
using WordCounters = std::array<uint32_t, kPatchWordBits>;

void add_word_counters(PatchReader& patch, uint32_t word, WordCounters& counters) {
  while (patch.next_word() == word) {
    const PatchEntry entry = patch.take();
    for (uint64_t rest = entry.mask; rest != 0; rest &= rest - 1) {
      counters[static_cast<size_t>(std::countr_zero(rest))] += entry.counter;
    }
  }
}

void write_word_counters(uint32_t word, const WordCounters& counters, Encoder& out) {
  for (uint64_t rest = UINT64_MAX; rest != 0;) {
    PatchEntry entry{word, counters[static_cast<size_t>(std::countr_zero(rest))], 0};
    for (unsigned bit = 0; bit < kPatchWordBits; ++bit) entry.mask |= uint64_t{counters[bit] == entry.counter} << bit;
    if (entry.counter != 0) write_patch_entry(entry, out);
    rest &= ~entry.mask;
  }
}

}  // namespace

bool is_bit_patch(std::string_view bytes) {
  if (bytes.size() % kPatchEntryBytes != kPatchHeaderBytes) return false;
  PatchReader patch(bytes);
  for (uint32_t previous = 0; !patch.done();) {
    const PatchEntry entry = patch.take();
    const bool inside = uint64_t{entry.word} * sizeof entry.mask < patch.length();
    if (!inside || entry.word < previous || entry.counter == 0 || entry.mask == 0) return false;
    previous = entry.word;
  }
  return patch.length() <= kMaxValueBytes;
}

uint64_t bit_patch_length(std::string_view patch) { return PatchReader(patch).length(); }

std::string slice_bit_patch(std::string_view patch, uint64_t begin, uint64_t end) {
  PatchReader reader(patch);
  std::string slice;
  Encoder(slice).u32(static_cast<uint32_t>(std::min<uint64_t>(reader.length(), end)));
  reader.take_below(static_cast<uint32_t>(begin / 8));
  slice += reader.take_below(static_cast<uint32_t>((end + 7) / 8));
  return slice;
}

void for_each_patched_block(std::string_view patch, uint64_t block_bytes, absl::FunctionRef<void(uint32_t)> visit) {
  PatchReader reader(patch);
  for (uint64_t end = 0; end < reader.length();) {
    // The last block carries the length, even if no bit changes in it.
    const uint64_t block = (reader.done() ? reader.length() - 1 : uint64_t{reader.next_word()} * 8) / block_bytes;
    visit(static_cast<uint32_t>(block));
    end = (block + 1) * block_bytes;
    reader.take_below(static_cast<uint32_t>(end / 8));
  }
}

// Rewrites only the entries between the patch's first and last word.
void add_bit_patch(std::string& sum, std::string_view patch) {
  if (patch.empty()) return;
  if (sum.empty()) sum.resize(kPatchHeaderBytes);
  PatchReader left(sum);
  PatchReader right(patch);
  store_le(sum.data(), std::max(left.length(), right.length()));
  const size_t begin = kPatchHeaderBytes + left.take_below(right.next_word()).size();
  std::string result;
  Encoder out(result);
  while (!right.done()) {
    const uint32_t word = left.next_word();
    if (word != right.next_word()) {
      result += left.take_below(right.next_word());
      result += right.take_below(left.next_word());
      continue;
    }
    WordCounters counters{};
    add_word_counters(left, word, counters);
    add_word_counters(right, word, counters);
    write_word_counters(word, counters, out);
  }
  sum.replace(begin, sum.size() - left.remaining_bytes() - begin, result);
}

void apply_bit_patch(std::string_view patch, std::string& value) {
  value.resize(std::max(value.size(), bit_patch_length(patch)));
  apply_bit_patch(patch, 0, value);
}

void apply_bit_patch(std::string_view patch, uint64_t offset, std::span<char> bytes) {
  for (PatchReader reader(patch); !reader.done();) {
    const PatchEntry entry = reader.take();
    const bool sets = static_cast<int32_t>(entry.counter) > 0;
    char mask[8];
    store_be64(mask, entry.mask);
    const uint64_t first = uint64_t{entry.word} * 8;
    for (uint64_t at = std::max(first, offset); at < std::min(first + 8, offset + bytes.size()); ++at) {
      char& byte = bytes[at - offset];
      byte = static_cast<char>(sets ? byte | mask[at - first] : byte & ~mask[at - first]);
    }
  }
}

std::string bit_patch_for(std::string_view base, std::string_view current, uint64_t offset, bool on) {
  return bit_patch_over_byte(offset / 8 < base.size() ? base[offset / 8] : '\0', current, offset, on);
}

std::string bit_patch_over_byte(char base, std::string_view current, uint64_t offset, bool on) {
  const auto word = static_cast<uint32_t>(offset / kPatchWordBits);
  const uint64_t position = kPatchWordBits - 1 - offset % kPatchWordBits;
  PatchReader reader(current);
  reader.take_below(word);
  WordCounters counters{};
  add_word_counters(reader, word, counters);
  const bool in_base = (static_cast<uint8_t>(base) >> position % 8 & 1) != 0;
  const uint32_t change = uint32_t{on} - uint32_t{in_base} - counters[position];
  std::string patch;
  Encoder out(patch);
  out.u32(static_cast<uint32_t>(offset / 8 + 1));
  if (change != 0) write_patch_entry({word, change, uint64_t{1} << position}, out);
  return patch;
}

}  // namespace capstan
