#include "quorum/bit_patch.h"

#include <algorithm>
#include <array>
#include <bit>

#include "base/bytes.h"
#include "quorum/record.h"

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
    const std::string_view all = entries_;
    while (next_word() < word) entries_.remove_prefix(kPatchEntryBytes);
    return all.substr(0, all.size() - entries_.size());
  }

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

void add_bit_patch(std::string& sum, std::string_view patch) {
  if (patch.empty()) return;
  PatchReader left(sum);
  PatchReader right(patch);
  std::string result;
  result.reserve(sum.size() + patch.size());
  Encoder out(result);
  out.u32(std::max(left.length(), right.length()));
  while (!left.done() || !right.done()) {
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
  sum = std::move(result);
}

void apply_bit_patch(std::string_view patch, std::string& value) {
  PatchReader reader(patch);
  const size_t length = std::max<size_t>(value.size(), reader.length());
  value.resize(length + sizeof(uint64_t));  // the last word may be partial
  while (!reader.done()) {
    const PatchEntry entry = reader.take();
    char* const at = value.data() + size_t{entry.word} * sizeof entry.mask;
    const bool sets = static_cast<int32_t>(entry.counter) > 0;
    store_be64(at, sets ? load_be64(at) | entry.mask : load_be64(at) & ~entry.mask);
  }
  value.resize(length);
}

std::string bit_patch_for(std::string_view base, std::string_view current, uint64_t offset, bool on) {
  const auto word = static_cast<uint32_t>(offset / kPatchWordBits);
  const uint64_t position = kPatchWordBits - 1 - offset % kPatchWordBits;
  PatchReader reader(current);
  reader.take_below(word);
  WordCounters counters{};
  add_word_counters(reader, word, counters);
  const bool in_base = offset / 8 < base.size() && (static_cast<uint8_t>(base[offset / 8]) >> position % 8 & 1) != 0;
  const uint32_t change = uint32_t{on} - uint32_t{in_base} - counters[position];
  std::string patch;
  Encoder out(patch);
  out.u32(static_cast<uint32_t>(offset / 8 + 1));
  if (change != 0) write_patch_entry({word, change, uint64_t{1} << position}, out);
  return patch;
}

}  // namespace capstan
