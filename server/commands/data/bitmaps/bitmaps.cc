// Strings as arrays of bits: SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP.
#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <functional>
#include <string>

#include "base/bytes.h"
#include "server/commands/data/bitmaps/bits.h"
#include "server/commands/data/common/arguments.h"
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
  // Where the range lies in its bytes.
  uint64_t first_in_bytes() const { return first % 8; }
  uint64_t last_in_bytes() const { return last - first / 8 * 8; }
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
      const StringRead read = call.eval().strings().range(key, range->first_byte(), range->bytes());
      count = count_bits(read.value, range->first_in_bytes(), range->last_in_bytes());
      call.eval().strings().release(read);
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
    const StringRead read = call.eval().strings().range(key, piece.first_byte(), piece.bytes());
    const std::optional<uint64_t> found =
        find_bit(read.value, *bit == 1, piece.first_in_bytes(), piece.last_in_bytes());
    call.eval().strings().release(read);
    if (found) return reply_position(call, static_cast<int64_t>(piece.first_byte() * 8 + *found));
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

// Replaces each byte of `to` by what combine makes of it and the byte of `from`. Precondition: from is not longer.
template <typename Combine>
void combine_bytes(std::span<char> to, std::string_view from, Combine combine) {
  size_t i = 0;
  for (; i + sizeof(uint64_t) <= from.size(); i += sizeof(uint64_t)) {
    store_le(&to[i], combine(load_le<uint64_t>(&to[i]), load_le<uint64_t>(&from[i])));
  }
  for (; i < from.size(); ++i)
    to[i] = static_cast<char>(combine(static_cast<uint64_t>(to[i]), static_cast<uint64_t>(from[i])));
}

// Combines sources one at a time. A shorter source counts as padded with zeros.
class BitCombiner {
 public:
  explicit BitCombiner(BitOperation operation) : operation_(operation) {}

  void add(std::string_view source) {
    if (std::exchange(is_first_, false)) {
      result_ = source;
      return;
    }
    if (source.size() > result_.size()) result_.resize(source.size());
    if (operation_ == BitOperation::kAnd) {
      combine_bytes(result_, source, std::bit_and<uint64_t>());
      std::fill(result_.begin() + static_cast<ptrdiff_t>(source.size()), result_.end(), '\0');
    } else if (operation_ == BitOperation::kOr) {
      combine_bytes(result_, source, std::bit_or<uint64_t>());
    } else if (operation_ == BitOperation::kXor) {
      combine_bytes(result_, source, std::bit_xor<uint64_t>());
    } else {
      mask_.resize(result_.size());
      if (operation_ == BitOperation::kOne) return add_to_count(source);
      combine_bytes(mask_, source, std::bit_or<uint64_t>());
    }
  }

  std::string finish() && {
    if (operation_ == BitOperation::kNot) {
      combine_bytes(result_, result_, [](uint64_t bits, uint64_t) { return ~bits; });
    } else if (operation_ == BitOperation::kDiff1) {
      combine_bytes(result_, mask_, [](uint64_t first, uint64_t others) { return ~first & others; });
    } else if (operation_ == BitOperation::kAndOr) {
      combine_bytes(result_, mask_, std::bit_and<uint64_t>());
    } else {
      combine_bytes(result_, mask_, [](uint64_t bits, uint64_t excluded) { return bits & ~excluded; });
    }
    std::string().swap(mask_);
    return std::move(result_);
  }

 private:
  // The result collects the bits that any source has, and the mask those that several have.
  void add_to_count(std::string_view source) {
    constexpr size_t kPieceBytes = 4096;
    for (size_t at = 0; at < source.size(); at += kPieceBytes) {
      char repeated[kPieceBytes];
      const std::string_view piece(repeated, source.copy(repeated, kPieceBytes, at));
      combine_bytes(repeated, std::string_view(result_).substr(at, piece.size()), std::bit_and<uint64_t>());
      combine_bytes(std::span(mask_).subspan(at), piece, std::bit_or<uint64_t>());
    }
    combine_bytes(result_, source, std::bit_or<uint64_t>());
  }

  const BitOperation operation_;
  bool is_first_ = true;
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
    call.eval().strings().size(source, size);
    call.eval().memory().expect_write(size, 1);  // the result is as long as the longest source
    const StringRead read = call.eval().strings().get(source);
    if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
    combiner.add(read.value);
    call.eval().strings().release(read);  // there may be hundreds, all of them large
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
