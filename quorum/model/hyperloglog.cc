#include "quorum/model/hyperloglog.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstring>
#include <limits>
#include <utility>

#include "base/bytes.h"
#include "base/vector_instructions.h"

namespace capstan::hyperloglog {
namespace {

constexpr std::string_view kMagic = "HYLL";
constexpr size_t kHeaderBytes = 16;
constexpr size_t kFormOffset = 4;
constexpr char kDense = 0;
constexpr char kSparse = 1;
constexpr unsigned kIndexBits = 14;
constexpr unsigned kRankBits = 64 - kIndexBits;  // the largest rank is one more
constexpr unsigned kRegisterBits = 6;
constexpr uint8_t kRegisterMask = (1 << kRegisterBits) - 1;
constexpr size_t kDenseBytes = kHeaderBytes + kRegisters * kRegisterBits / 8;

constexpr uint8_t kLongZeros = 0x40;
constexpr uint8_t kRanks = 0x80;
constexpr size_t kMaxZeros = 64;
constexpr size_t kMaxRankRun = 4;
constexpr uint8_t kMaxSparseRank = 32;

// MurmurHash64A (Appleby 2008, public domain) with the seed that such values are made with everywhere.
uint64_t hash_of(std::string_view bytes) {
  constexpr uint64_t kMultiplier = 0xc6a4a7935bd1e995;
  constexpr uint64_t kSeed = 0xadc83b19;
  constexpr unsigned kShift = 47;
  uint64_t hash = kSeed ^ (bytes.size() * kMultiplier);
  for (; bytes.size() >= sizeof(uint64_t); bytes.remove_prefix(sizeof(uint64_t))) {
    uint64_t word = load_le<uint64_t>(bytes.data()) * kMultiplier;
    word ^= word >> kShift;
    hash = (hash ^ (word * kMultiplier)) * kMultiplier;
  }
  if (!bytes.empty()) {
    uint64_t rest = 0;
    for (size_t i = bytes.size(); i-- > 0;) rest = rest << 8 | static_cast<uint8_t>(bytes[i]);
    hash = (hash ^ rest) * kMultiplier;
  }
  hash = (hash ^ hash >> kShift) * kMultiplier;
  return hash ^ hash >> kShift;
}

// A register's bits lie in two bytes at most.
struct BitPlace {
  size_t byte;
  unsigned shift;
};
BitPlace bits_of(size_t index) {
  const size_t bit = index * kRegisterBits;
  return {kHeaderBytes + bit / 8, static_cast<unsigned>(bit % 8)};
}

uint16_t two_bytes(std::string_view value, size_t at) {
  const auto low = static_cast<uint8_t>(value[at]);
  const auto high = at + 1 < value.size() ? static_cast<uint8_t>(value[at + 1]) : uint8_t{0};
  return static_cast<uint16_t>(low | high << 8);
}

uint8_t dense_register(std::string_view value, size_t index) {
  const BitPlace place = bits_of(index);
  return two_bytes(value, place.byte) >> place.shift & kRegisterMask;
}

// Sixteen registers: as bytes, and as words of four. GCC would compare longer vectors bytewise where AVX2 is missing.
using RankVector [[gnu::vector_size(16)]] = uint8_t;
using RankWords [[gnu::vector_size(16)]] = uint32_t;

// Each step reads the 16 bytes that end with its registers. For the first step, they begin in the header.
void merge_dense(const char* from, uint8_t* registers) {
#pragma GCC unroll 4
  for (size_t i = 0; i < kRegisters; i += sizeof(RankVector), from += 12) {
    RankVector packed, old;
    std::memcpy(&packed, from - 4, sizeof packed);
    std::memcpy(&old, registers + i, sizeof old);
    auto words = std::bit_cast<RankWords>(
        __builtin_shufflevector(packed, packed, 4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11, 12, 13, 14, 14, 15));
    words = (words & 0x0000'0fff) | (words >> 4 & 0x0fff'0000);
    const auto ranks = std::bit_cast<RankVector>((words & 0x003f'003f) | (words << 2 & 0x3f00'3f00));
    const RankVector raised = ranks > old ? ranks : old;
    std::memcpy(registers + i, &raised, sizeof raised);
  }
}

// Precondition: `to` has room for four more bytes.
void pack_dense(const uint8_t* registers, char* to) {
  for (size_t i = 0; i < kRegisters; i += sizeof(RankVector), to += 12) {
    RankWords words;
    std::memcpy(&words, registers + i, sizeof words);
    words = (words & 0x003f'003f) | (words >> 2 & 0x0fc0'0fc0);
    const auto bytes = std::bit_cast<RankVector>((words & 0x00'0fff) | (words >> 4 & 0xff'f000));
    const RankVector packed = __builtin_shufflevector(bytes, bytes, 0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 3, 3, 3, 3);
    std::memcpy(to, &packed, sizeof packed);
  }
}

// What one byte of a sparse value stands for. A long run of zeros has two parts, and the first may be empty.
struct RunPart {
  uint16_t length = 0;
  uint8_t rank = 0;
  bool begins = true;
  bool ends = true;
};

// By the byte, plus 256 if it is the second of its run. A table needs no branches, which the data would make random.
constexpr auto kRunParts = [] {
  std::array<RunPart, 512> parts;
  for (unsigned byte = 0; byte < 256; ++byte) {
    if ((byte & kRanks) != 0) {
      parts[byte] = {.length = static_cast<uint16_t>((byte & 3) + 1),
                     .rank = static_cast<uint8_t>((byte >> 2 & 31) + 1)};
    } else if ((byte & kLongZeros) != 0) {
      parts[byte] = {.length = static_cast<uint16_t>((byte & 63) << 8), .ends = false};
    } else {
      parts[byte] = {.length = static_cast<uint16_t>(byte + 1)};
    }
    parts[256 + byte] = {.length = static_cast<uint16_t>(byte + 1), .begins = false};
  }
  return parts;
}();

uint8_t looks_like_long_zeros(uint8_t byte) { return (byte & (kRanks | kLongZeros)) == kLongZeros; }

// A position in a sparse value.
struct RunCursor {
  size_t offset = kHeaderBytes;
  size_t index = 0;  // of the next register
  unsigned in_run = 0;

  const RunPart& peek(std::string_view value) const {
    return kRunParts[in_run << 8 | static_cast<uint8_t>(value[offset])];
  }
  const RunPart& take(std::string_view value) {
    const RunPart& part = peek(value);
    in_run = ~in_run & looks_like_long_zeros(static_cast<uint8_t>(value[offset++]));
    index += part.length;
    return part;
  }
  // Takes 32 bytes with vector instructions, or returns false. The two bytes before each one tell whether it is the
  // second of its run, unless long runs of zeros follow each other, which the shortest form never has.
  bool skip_block(std::string_view value) {
    constexpr size_t kBlockBytes = 32;
    if (value.size() - offset < kBlockBytes) return false;
    const auto* const bytes = reinterpret_cast<const uint8_t*>(value.data()) + offset - 2;
    const auto is_second = [bytes](size_t i) -> uint8_t {
      return looks_like_long_zeros(bytes[i + 1]) & ~looks_like_long_zeros(bytes[i]);
    };
    uint8_t is_unclear = 0;
    uint16_t low = 0, high = 0;  // sums of the lengths' bytes
    for (size_t i = 0; i < kBlockBytes; ++i) {
      const uint8_t byte = bytes[i + 2], is_long = looks_like_long_zeros(byte);
      is_unclear |= is_long & looks_like_long_zeros(bytes[i + 1]) & looks_like_long_zeros(bytes[i]);
      const auto second = static_cast<uint8_t>(-is_second(i)), first = static_cast<uint8_t>(-is_long & ~second);
      const auto length_bits = static_cast<uint8_t>((byte >= kRanks ? 3 : 63) | second);
      low += static_cast<uint8_t>(byte & length_bits & ~first);
      low += static_cast<uint8_t>(1 & ~first);
      high += static_cast<uint8_t>(byte & 63 & first);
    }
    if (is_unclear != 0 || in_run != is_second(0)) return false;
    offset += kBlockBytes;
    index += low + (size_t{high} << 8);
    in_run = is_second(kBlockBytes);
    return true;
  }
  // Whether the rest of the value ends with the last register.
  bool ends_well(std::string_view value) && {
    while (skip_block(value)) continue;
    while (offset < value.size()) take(value);
    return index == kRegisters && in_run == 0;
  }
};

// Calls visit(first register, part) for each part. All registers exist, also the first of an empty part. Returns false
// if the value is malformed.
template <typename Visit>
bool for_each_part(std::string_view value, Visit visit) {
  RunCursor cursor;
  while (cursor.offset < value.size()) {
    const size_t first = cursor.index;
    const RunPart& part = cursor.take(value);
    if (first == kRegisters || cursor.index > kRegisters) return false;
    visit(first, part);
  }
  return std::move(cursor).ends_well(value);
}

struct FoundRegister {
  uint8_t rank = 0;
  RunCursor behind_zeros;  // the end of some run of zeros before the register's run, or the value's first run
};

// nullopt: malformed.
std::optional<FoundRegister> find_sparse(std::string_view value, size_t index) {
  // The cursor stays a block behind, so that it nearly always passes a run of zeros.
  RunCursor cursor;
  for (RunCursor ahead, next; next.skip_block(value) && next.index <= index;) cursor = std::exchange(ahead, next);
  size_t offset = kHeaderBytes, first = 0;
  while (cursor.offset < value.size()) {
    const RunPart& part = cursor.take(value);
    if (cursor.index > index) {
      if (!std::move(cursor).ends_well(value)) break;
      return FoundRegister{part.rank, {offset, first}};
    }
    const size_t ends_zeros = -static_cast<size_t>((part.rank == 0) & part.ends);  // a mask, to avoid a branch
    offset = std::max(offset, cursor.offset & ends_zeros);
    first = std::max(first, cursor.index & ends_zeros);
  }
  return std::nullopt;
}

std::string header(char form) {
  std::string bytes(kMagic);
  bytes.push_back(form);
  bytes.resize(kHeaderBytes, '\0');
  bytes[kStaleOffset] = kStale;
  return bytes;
}

void append_zeros(std::string& out, size_t length) {
  if (length <= kMaxZeros) {
    out.push_back(static_cast<char>(length - 1));
  } else {
    out.push_back(static_cast<char>(kLongZeros | (length - 1) >> 8));
    out.push_back(static_cast<char>(length - 1));
  }
}

// Writes the shortest runs for a row of registers. Precondition: no rank exceeds kMaxSparseRank.
class RunWriter {
 public:
  explicit RunWriter(std::string& out) : out_(out) {}

  void add(uint8_t rank, size_t length) {
    if (length == 0) return;
    if (rank != rank_) finish();
    rank_ = rank;
    length_ += length;
  }
  void finish() {
    if (rank_ == 0 && length_ > 0) append_zeros(out_, std::exchange(length_, 0));
    while (length_ > 0) {
      const size_t length = std::min(length_, kMaxRankRun);
      out_.push_back(static_cast<char>(kRanks | (rank_ - 1) << 2 | (length - 1)));
      length_ -= length;
    }
  }

 private:
  std::string& out_;
  uint8_t rank_ = 0;
  size_t length_ = 0;
};

// A bit for each of 64 registers, set unless it is zero.
uint64_t used_registers(const uint8_t* registers) {
  uint64_t used = 0;
  for (unsigned i = 0; i < 64; i += 8) {
    uint64_t word = 0;
    std::memcpy(&word, registers + i, sizeof word);
    // The sum carries into a byte's bit 6, and the product gathers those bits in its highest byte.
    used |= ((word + 0x3f3f'3f3f'3f3f'3f3f) >> 6 & 0x0101'0101'0101'0101) * 0x0102'0408'1020'4080 >> 56 << i;
  }
  return used;
}

std::optional<std::string> encode_sparse(const Registers& registers) {
  std::string out = header(kSparse);
  RunWriter writer(out);
  size_t next = 0;
  for (size_t first = 0; first < kRegisters && out.size() <= kMaxSparseBytes; first += 64) {
    for (uint64_t used = used_registers(&registers[first]); used != 0; used &= used - 1) {
      const size_t index = first + static_cast<size_t>(std::countr_zero(used));
      if (registers[index] > kMaxSparseRank) return std::nullopt;
      writer.add(0, index - next);
      writer.add(registers[index], 1);
      next = index + 1;
    }
  }
  writer.add(0, kRegisters - next);
  writer.finish();
  return out.size() <= kMaxSparseBytes ? std::optional(std::move(out)) : std::nullopt;
}

// Rewrites the runs from `from` to the zeros behind the register. No other run can join the changed ones.
void rewrite_runs(std::string& value, const RunCursor& from, const Place& place) {
  std::string runs;
  RunWriter writer(runs);
  RunCursor cursor = from;
  while (cursor.offset < value.size()) {
    const size_t first = cursor.index;
    if (const RunPart& next = cursor.peek(value); first > place.index && next.rank == 0 && next.begins) break;
    const RunPart& part = cursor.take(value);
    if (first <= place.index && place.index < cursor.index) {
      writer.add(part.rank, place.index - first);
      writer.add(place.rank, 1);
      writer.add(part.rank, cursor.index - place.index - 1);
    } else {
      writer.add(part.rank, part.length);
    }
  }
  writer.finish();
  value.replace(from.offset, cursor.offset - from.offset, runs);
}

// How many registers have each rank.
using RankCounts = std::array<uint32_t, kRegisterMask + 1>;

// A pass of vector comparisons for each rank that occurs is faster than an increment for each register.
RankCounts count_ranks(const Registers& registers) {
  constexpr size_t kLanes = 128;
  static_assert(kRegisters / kLanes <= UINT8_MAX);
  RankCounts counts{};
  for (uint32_t left = kRegisters, rank = 0; left > 0 && rank < counts.size(); left -= counts[rank++]) {
    std::array<uint8_t, kLanes> lanes{};
    for (size_t first = 0; first < kRegisters; first += kLanes) {
      for (size_t i = 0; i < kLanes; ++i) lanes[i] += registers[first + i] == static_cast<uint8_t>(rank);
    }
    uint16_t sum = 0;
    for (const uint8_t lane : lanes) sum += lane;
    counts[rank] = sum;
  }
  return counts;
}

// The paper's σ and τ: series that are summed until nothing changes any more.
double sigma(double x) {
  if (x == 1) return std::numeric_limits<double>::infinity();
  double sum = x;
  for (double factor = 1, before = -1; sum != before; factor += factor) {
    x *= x;
    before = sum;
    sum += x * factor;
  }
  return sum;
}

double tau(double x) {
  if (x == 0 || x == 1) return 0;
  double sum = 1 - x;
  double factor = 1;
  for (double before = -1; sum != before;) {
    x = std::sqrt(x);
    before = sum;
    factor *= 0.5;
    sum -= (1 - x) * (1 - x) * factor;
  }
  return sum / 3;
}

uint64_t estimate(const RankCounts& with_rank) {
  constexpr double kAlpha = 0.721347520444481703680;  // 1 / (2 ln 2)
  constexpr double kCount = kRegisters;
  double sum = kCount * tau((kCount - with_rank[kRankBits + 1]) / kCount);
  for (unsigned rank = kRankBits; rank >= 1; --rank) sum = (sum + with_rank[rank]) * 0.5;
  sum += kCount * sigma(with_rank[0] / kCount);
  return static_cast<uint64_t>(std::llround(kAlpha * kCount * kCount / sum));
}

}  // namespace

Place place_of(std::string_view element) {
  const uint64_t hash = hash_of(element);
  // A bit behind the last ends every run.
  const uint64_t run = hash >> kIndexBits | uint64_t{1} << kRankBits;
  return {hash & (kRegisters - 1), static_cast<uint8_t>(std::countr_zero(run) + 1)};
}

bool is_dense(std::string_view value) { return value[kFormOffset] == kDense; }

bool is_value(std::string_view value) {
  if (value.size() < kHeaderBytes || !value.starts_with(kMagic)) return false;
  return value[kFormOffset] == kSparse || (value[kFormOffset] == kDense && value.size() == kDenseBytes);
}

bool merge(std::string_view value, Registers& registers) {
  if (is_dense(value)) {
    with_vector_instructions([&] { merge_dense(value.data() + kHeaderBytes, registers.data()); });
    return true;
  }
  return for_each_part(value, [&](size_t first, RunPart part) {
    registers[first] = std::max(registers[first], part.rank);
    if (part.rank * (part.length - 1) == 0) return;  // as nearly always; one branch is predictable, and two are not
    for (size_t i = first + 1; i < first + part.length; ++i) registers[i] = std::max(registers[i], part.rank);
  });
}

std::optional<uint64_t> count(std::string_view value) {
  if (is_dense(value)) {
    Registers registers{};
    return merge(value, registers) ? std::optional(count(registers)) : std::nullopt;
  }
  RankCounts counts{};
  if (!for_each_part(value, [&](size_t, RunPart part) { counts[part.rank] += part.length; })) return std::nullopt;
  return estimate(counts);
}

std::optional<bool> raise_sparse(std::string& value, std::span<const Place> places) {
  // Each edit reads the whole value. Decoding and encoding it costs about as much as this many.
  constexpr size_t kMaxEdits = 16;
  const auto fits = [](const Place& place) { return place.rank <= kMaxSparseRank; };
  bool changes = false;
  if (places.size() <= kMaxEdits && std::ranges::all_of(places, fits)) {
    for (const Place& place : places) {
      const std::optional<FoundRegister> found =
          with_vector_instructions([&] { return find_sparse(value, place.index); });
      if (!found) return std::nullopt;
      if (place.rank <= found->rank) continue;
      rewrite_runs(value, found->behind_zeros, place);
      changes = true;
    }
    if (!changes) return false;
    value.replace(0, kHeaderBytes, header(kSparse));
    if (value.size() <= kMaxSparseBytes) return true;
  }
  Registers registers{};
  if (!merge(value, registers)) return std::nullopt;
  for (const Place& place : places) {
    changes |= place.rank > registers[place.index];
    registers[place.index] = std::max(registers[place.index], place.rank);
  }
  if (changes) value = encode(registers, true);
  return changes;
}

std::string encode(const Registers& registers, bool may_be_sparse) {
  std::optional<std::string> sparse = may_be_sparse ? encode_sparse(registers) : std::nullopt;
  if (sparse) return std::move(*sparse);
  std::string out = header(kDense);
  out.resize(kDenseBytes + 4);
  with_vector_instructions([&] { pack_dense(registers.data(), &out[kHeaderBytes]); });
  out.resize(kDenseBytes);
  return out;
}

Patch dense_patch(std::string_view value, const Place& place) {
  const BitPlace bits = bits_of(place.index);
  const auto mask = static_cast<uint16_t>(kRegisterMask << bits.shift);
  const auto changed =
      static_cast<uint16_t>((two_bytes(value, bits.byte) & ~mask) | static_cast<uint16_t>(place.rank << bits.shift));
  std::string bytes(1, static_cast<char>(changed));
  if (bits.shift + kRegisterBits > 8) bytes.push_back(static_cast<char>(changed >> 8));
  return {bits.byte, std::move(bytes)};
}

std::vector<Patch> raising_patches(std::string_view value, std::span<Place> places) {
  const auto stays = [value](const Place& place) { return place.rank <= dense_register(value, place.index); };
  places = places.first(places.size() - std::ranges::remove_if(places, stays).size());
  std::ranges::sort(places, {}, [](const Place& place) { return std::pair(place.index, place.rank); });
  std::vector<Patch> patches;
  for (size_t i = 0; i < places.size(); ++i) {
    if (i + 1 < places.size() && places[i + 1].index == places[i].index) continue;
    Patch patch = dense_patch(value, places[i]);
    // Neighbours change different bits of the byte that they share.
    if (!patches.empty() && patches.back().offset + patches.back().bytes.size() > patch.offset)
      patch.bytes[0] = static_cast<char>(patch.bytes[0] ^ patches.back().bytes.back() ^ value[patch.offset]);
    patches.push_back(std::move(patch));
  }
  if (!patches.empty() && (value[kStaleOffset] & kStale) == 0) patches.push_back({kStaleOffset, {kStale}});
  return patches;
}

uint64_t count(const Registers& registers) {
  return estimate(with_vector_instructions([&] { return count_ranks(registers); }));
}

}  // namespace capstan::hyperloglog
