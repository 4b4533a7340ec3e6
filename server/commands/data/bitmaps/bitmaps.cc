// Strings as arrays of bits: SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP.
#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <functional>
#include <string>

#include "base/vector_instructions.h"
#include "server/commands/data/bitmaps/bits.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/string_pieces.h"
#include "server/eval/version_editor.h"

namespace capstan {
namespace {

Outcome reply_bad_offset(Call& call) { return reply_error(call, "ERR bit offset is not an integer or out of range"); }

Outcome setbit(Call& call) {
  const std::optional<uint64_t> offset = parse_bit_offset(call.args[2], call.max_string_bytes);
  if (!offset) return reply_bad_offset(call);
  const std::string_view bit = call.args[3];
  if (bit != "0" && bit != "1") return reply_error(call, "ERR bit is not an integer or out of range");
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().range(key, *offset / 8, 1);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  char byte = read.value.empty() ? '\0' : read.value.front();
  const uint64_t old = load_bits({&byte, 1}, *offset % 8, 1);
  // A bit that has its value already is no write: WATCH does not see it.
  if (read.value.empty() || old != uint64_t{bit == "1"}) {
    store_bits(&byte, *offset % 8, 1, bit == "1");
    call.eval().version_editor().set_bit(key, *offset, bit == "1", byte);
    call.eval().notifier().notify(EventClass::kString, "setbit", key);
  }
  call.reply().integer(static_cast<int64_t>(old));
  return Outcome::kDone;
}

Outcome getbit(Call& call) {
  const std::optional<uint64_t> offset = parse_bit_offset(call.args[2], call.max_string_bytes);
  if (!offset) return reply_bad_offset(call);
  const StringRead read = call.eval().strings().range(call.key(1), *offset / 8, 1);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  call.reply().integer(static_cast<int64_t>(load_bits(read.value, *offset % 8, 1)));
  return Outcome::kDone;
}

// The bits that BITCOUNT's or BITPOS' words [start [end [BYTE|BIT]]] name, and the bytes that hold them.
struct BitRange {
  uint64_t first = 0;
  uint64_t last = 0;
  bool empty = false;

  uint64_t first_byte() const { return first / 8; }
  uint64_t bytes() const { return last / 8 - first / 8 + 1; }
  // Where the range begins and ends within some of its bytes, which lie at `offset`.
  uint64_t first_in(uint64_t offset) const { return std::max(first, offset * 8) - offset * 8; }
  uint64_t last_in(uint64_t offset, std::string_view piece) const {
    return std::min(last - offset * 8, piece.size() * 8 - 1);
  }
};

// Whose words they are. Redis refuses an unknown unit last with BITCOUNT, and before a malformed end with BITPOS; and
// two ends before the string that are the wrong way round name nothing with BITCOUNT, and the first byte with BITPOS.
enum class RangeOf : uint8_t { kBitcount, kBitpos };

// Of a string of `size` bytes; an end that is not given is the string's. nullopt: refused, the error is replied.
std::optional<BitRange> bit_range(Call& call, size_t index, uint64_t size, RangeOf command) {
  std::optional<int64_t> start = 0;
  std::optional<int64_t> end = -1;
  if (call.args.size() > index) start = integer_argument(call, index);
  if (!start) return std::nullopt;
  const std::string_view unit = call.args.size() > index + 2 ? call.args[index + 2] : "byte";
  const bool in_bits = same_word(unit, "bit");
  const bool is_unit = in_bits || same_word(unit, "byte");
  const bool refused_early = !is_unit && command == RangeOf::kBitpos;
  if (call.args.size() > index + 1 && !refused_early) end = integer_argument(call, index + 1);
  if (!end) return std::nullopt;
  if (command == RangeOf::kBitcount && *start < 0 && *end < 0 && *start > *end) return BitRange{.empty = true};
  if (!is_unit) {
    reply_syntax_error(call);
    return std::nullopt;
  }
  const uint64_t bits_per_unit = in_bits ? 1 : 8;
  const uint64_t units = size * 8 / bits_per_unit;
  const int64_t lowest = -static_cast<int64_t>(units);
  const std::optional<IndexRange> range = clip_range(std::max(*start, lowest), std::max(*end, lowest), units);
  if (!range) return BitRange{.empty = true};
  return BitRange{.first = range->first * bits_per_unit, .last = (range->last + 1) * bits_per_unit - 1};
}

Outcome bitcount(Call& call) {
  const KeyRef key = call.key(1);
  uint64_t size = 0;
  const Lookup lookup = call.eval().strings().size(key, size);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  uint64_t count = 0;
  // The other words of a missing key are not even looked at.
  if (lookup == Lookup::kFound) {
    if (call.args.size() == 3 || call.args.size() > 5) return reply_syntax_error(call);
    const std::optional<BitRange> range = bit_range(call, 2, size, RangeOf::kBitcount);
    if (!range) return Outcome::kDone;
    if (!range->empty) {
      visit_string(call.eval(), key, range->first_byte(), range->bytes(), [&](uint64_t offset, std::string_view bytes) {
        count += count_bits(bytes, range->first_in(offset), range->last_in(offset, bytes));
        return true;
      });
    }
  }
  call.reply().integer(static_cast<int64_t>(count));
  return Outcome::kDone;
}

Outcome reply_position(Call& call, int64_t position) {
  call.reply().integer(position);
  return Outcome::kDone;
}

Outcome bitpos(Call& call) {
  constexpr int64_t kNone = -1;
  const std::optional<int64_t> bit = integer_argument(call, 2);
  if (!bit) return Outcome::kDone;
  if (*bit != 0 && *bit != 1) return reply_error(call, "ERR The bit argument must be 1 or 0.");
  const KeyRef key = call.key(1);
  uint64_t size = 0;
  const Lookup lookup = call.eval().strings().size(key, size);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  // A missing key is an endless row of zeros; its other words are not even looked at.
  if (lookup == Lookup::kMissing) return reply_position(call, *bit == 1 ? kNone : 0);
  if (call.args.size() > 6) return reply_syntax_error(call);
  const std::optional<BitRange> range = bit_range(call, 3, size, RangeOf::kBitpos);
  if (!range) return Outcome::kDone;
  if (range->empty) return reply_position(call, kNone);
  // Pieces of growing size, so that the cost follows the distance to the bit.
  for (uint64_t first = range->first, bits = 4096; first <= range->last; first += bits, bits *= 4) {
    const BitRange piece{first, std::min(range->last, first + bits - 1)};
    if (!call.eval().strings().resident(key, piece.first_byte(), piece.bytes())) {
      // The command starts over, so the earlier pieces must be in memory together with the rest.
      call.eval().strings().resident(key, piece.last / 8, range->last / 8 - piece.last / 8 + 1);
      return Outcome::kFetch;
    }
    std::optional<uint64_t> found;
    visit_string(call.eval(), key, piece.first_byte(), piece.bytes(), [&](uint64_t offset, std::string_view bytes) {
      found = find_bit(bytes, *bit == 1, piece.first_in(offset), piece.last_in(offset, bytes));
      if (found) *found += offset * 8;
      return !found;
    });
    if (found) return reply_position(call, static_cast<int64_t>(*found));
  }
  // Where no end is given, zeros follow the string.
  const bool has_end = call.args.size() > 4;
  return reply_position(call, *bit == 1 || has_end ? kNone : static_cast<int64_t>(size * 8));
}

enum class BitOperation : uint8_t { kAnd, kOr, kXor, kNot, kDiff, kDiff1, kAndOr, kOne };

constexpr std::string_view kOperationNames[] = {"AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE"};

std::optional<BitOperation> parse_operation(std::string_view word) {
  for (size_t i = 0; i < std::size(kOperationNames); ++i) {
    if (same_word(word, kOperationNames[i])) return static_cast<BitOperation>(i);
  }
  return std::nullopt;
}

// Whether the operation combines its first source with the union of the others.
bool compares_with_others(BitOperation operation) {
  return operation == BitOperation::kDiff || operation == BitOperation::kDiff1 || operation == BitOperation::kAndOr;
}

// Replaces each byte from `to` on by what combine makes of it and the byte of `from`.
template <typename Combine>
void combine_bytes(char* to, std::string_view from, Combine combine) {
  with_vector_instructions([=] {
    char* out = to;
    for (const char byte : from) {
      *out = static_cast<char>(combine(*out, byte));
      ++out;
    }
  });
}

// Combines sources one at a time. A shorter source counts as padded with zeros.
class BitCombiner {
 public:
  explicit BitCombiner(BitOperation operation) : operation_(operation) {}

  // Before the pieces of a source, which must come in order.
  void begin_source(size_t expected_bytes) {
    if (expected_bytes > result_.capacity()) result_.reserve(expected_bytes);
    source_bytes_ = 0;
  }

  void add(std::string_view bytes) {
    const size_t offset = std::exchange(source_bytes_, source_bytes_ + bytes.size());
    if (!is_first_ && source_bytes_ > result_.size()) result_.resize(source_bytes_);
    if (!is_first_ && uses_mask() && mask_.size() < result_.size()) {
      mask_.reserve(result_.capacity());
      mask_.resize(result_.size());
    }
    if (is_first_) {
      result_ += bytes;
    } else if (operation_ == BitOperation::kAnd) {
      combine_bytes(&result_[offset], bytes, std::bit_and());
    } else if (operation_ == BitOperation::kOr) {
      combine_bytes(&result_[offset], bytes, std::bit_or());
    } else if (operation_ == BitOperation::kXor) {
      combine_bytes(&result_[offset], bytes, std::bit_xor());
    } else if (operation_ == BitOperation::kOne) {
      add_to_count(offset, bytes);
    } else {
      combine_bytes(&mask_[offset], bytes, std::bit_or());
    }
  }

  void end_source() {
    is_first_ = false;
    if (operation_ == BitOperation::kAnd)
      std::fill(result_.begin() + static_cast<ptrdiff_t>(source_bytes_), result_.end(), '\0');
  }

  std::string finish() && {
    if (compares_with_others(operation_)) mask_.resize(result_.size());
    if (operation_ == BitOperation::kNot) {
      for (char& byte : result_) byte = static_cast<char>(~byte);
    } else if (operation_ == BitOperation::kDiff1) {
      combine_bytes(result_.data(), mask_, [](char first, char others) { return ~first & others; });
    } else if (operation_ == BitOperation::kAndOr) {
      combine_bytes(result_.data(), mask_, std::bit_and());
    } else {
      combine_bytes(result_.data(), mask_, [](char bits, char excluded) { return bits & ~excluded; });
    }
    std::string().swap(mask_);
    return std::move(result_);
  }

 private:
  bool uses_mask() const { return operation_ == BitOperation::kOne || compares_with_others(operation_); }

  // The result collects the bits that any source has, and the mask those that several have.
  void add_to_count(size_t offset, std::string_view bytes) {
    char* any = &result_[offset];
    char* several = &mask_[offset];
    for (const char byte : bytes) {
      *several++ |= static_cast<char>(*any & byte);
      *any++ |= byte;
    }
  }

  const BitOperation operation_;
  bool is_first_ = true;
  size_t source_bytes_ = 0;
  std::string result_;
  std::string mask_;  // for DIFF, DIFF1 and ANDOR, the union of the later sources; empty for AND, OR, XOR and NOT
};

Outcome bitop(Call& call) {
  constexpr size_t kFirstSource = 3;
  const std::optional<BitOperation> operation = parse_operation(call.args[1]);
  if (!operation) return reply_syntax_error(call);
  if (*operation == BitOperation::kNot && call.args.size() != kFirstSource + 1) {
    return reply_error(call, "ERR BITOP NOT must be called with a single source key.");
  }
  if (compares_with_others(*operation) && call.args.size() == kFirstSource + 1) {
    const std::string name(kOperationNames[static_cast<size_t>(*operation)]);
    return reply_error(call, "ERR BITOP " + name + " must be called with at least two source keys.");
  }
  BitCombiner combiner(*operation);
  for (size_t i = kFirstSource; i < call.args.size(); ++i) {
    const KeyRef source = call.key(i);
    uint64_t size = 0;
    if (call.eval().strings().size(source, size) == Lookup::kWrongType) return reply_wrong_type(call);
    call.eval().memory().expect_write(size, 1);  // the result is as long as the longest source
    combiner.begin_source(size);
    visit_string(call.eval(), source, 0, UINT64_MAX, [&](uint64_t, std::string_view bytes) {
      combiner.add(bytes);
      return true;
    });
    combiner.end_source();
    call.eval().keys().notify_if_missing(source);
  }
  const std::string result = std::move(combiner).finish();
  const KeyRef destination = call.key(2);
  if (result.empty()) {
    if (call.eval().keys().remove(destination)) call.eval().notifier().notify(EventClass::kGeneric, "del", destination);
  } else {
    call.eval().strings().set(destination, call.eval().keep(result));
    call.eval().notifier().notify(EventClass::kString, "set", destination);
  }
  call.reply().integer(static_cast<int64_t>(result.size()));
  return Outcome::kDone;
}

bool clears_bit(std::span<const std::string_view> args) { return args[3] != "1"; }

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "bitmap",
                                       .group = "bitmap",
                                       .complexity = "O(N) for N bytes"};

constexpr CommandSpec kCommands[] = {
    {.name = "setbit",
     .arity = 4,
     .flags = kWrite | kDenyOom,
     .traits = kOnlyAdds,
     .run = setbit,
     .key_use = "RW ACCESS UPDATE",
     .since = "2.2.0",
     .complexity = "O(1)",
     .summary = "Sets or clears a bit of a string, which grows where needed, and replies what it was",
     .syntax = "<key:key> <offset:integer> <value:integer>",
     .is_conditional = clears_bit},
    {.name = "getbit",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = getbit,
     .key_use = "RO ACCESS",
     .since = "2.2.0",
     .complexity = "O(1)",
     .summary = "Replies a bit of a string",
     .syntax = "<key:key> <offset:integer>"},
    {.name = "bitcount",
     .arity = -2,
     .flags = kReadonly,
     .run = bitcount,
     .key_use = "RO ACCESS",
     .since = "2.6.0",
     .summary = "Counts the bits that are set in a string or a part of it",
     .syntax = "<key:key> [<start:integer> <end:integer> [BYTE|BIT]]"},
    {.name = "bitpos",
     .arity = -3,
     .flags = kReadonly,
     .run = bitpos,
     .key_use = "RO ACCESS",
     .since = "2.8.7",
     .summary = "Finds the first bit that is set, or clear, in a string or a part of it",
     .syntax = "<key:key> <bit:integer> [<start:integer> [<end:integer> [BYTE|BIT]]]"},
    {.name = "bitop",
     .arity = -4,
     .flags = kWrite | kDenyOom,
     .keys = {2, -1, 1},
     .run = bitop,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "2.6.0",
     .summary = "Combines strings bit by bit and stores the result",
     .syntax = "(AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE) <destkey:key> <key:key>…"},
};

}  // namespace

CommandFamily bitmap_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
