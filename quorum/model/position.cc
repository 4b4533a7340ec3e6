#include "quorum/model/position.h"

#include <algorithm>
#include <cstdint>
#include <cstdlib>

#include "base/bytes.h"
#include "base/check.h"

namespace capstan {

namespace {

// A number's first byte says how many digits follow, and on which side of zero it is.
constexpr int kZero = 0x80;
constexpr int kMaxDigits = 7;

int head_of(std::string_view number) { return static_cast<uint8_t>(number.front()); }

int digits_of(int head) { return std::abs(head - kZero); }

// The greatest value of so many digits, which is odd as all are.
uint64_t greatest(int digits) { return (uint64_t{1} << (8 * digits)) - 1; }

size_t number_bytes(std::string_view position) { return 1 + static_cast<size_t>(digits_of(head_of(position))); }

uint64_t value_of(std::string_view position) {
  const int digits = digits_of(head_of(position));
  CHECK(digits <= kMaxDigits && position.size() >= number_bytes(position), "a position is malformed");
  uint64_t value = 0;
  for (int i = 1; i <= digits; ++i) value = value << 8 | static_cast<uint8_t>(position[static_cast<size_t>(i)]);
  return value;
}

std::string number(int head, uint64_t value) {
  const int digits = digits_of(head);
  CHECK(digits <= kMaxDigits, "a list ran out of positions");
  std::string out(1, static_cast<char>(head));
  for (int i = digits - 1; i >= 0; --i) out.push_back(static_cast<char>(value >> (8 * i)));
  return out;
}

// Counting leaves no room between neighbours, so insertions that keep halving one gap would each add a number to the
// path. Long paths therefore use wide numbers, with room for forty such insertions between them.
constexpr size_t kLeastWidePrefixBytes = 8;
constexpr int kWideHead = kZero + kMaxDigits;
constexpr uint64_t kStride = uint64_t{1} << 41;
constexpr uint64_t kFirstWide = uint64_t{2} << 54 | 1;
constexpr uint64_t kLastStrided = uint64_t{3} << 54 | 1;  // the rest is left for counting

bool is_wide(std::string_view position) { return !position.empty() && head_of(position) == kWideHead; }

// An even step that divides the gap among `count` new numbers, if it has room.
uint64_t step_within(uint64_t gap, uint64_t count) {
  return std::clamp<uint64_t>(gap / (count + 1) / 2 * 2, 2, kStride);
}

// Returns a number above the first one of `low`. It is below that of `high` if there is room. `high` may be empty.
std::string number_above(std::string_view low, std::string_view high, uint64_t count) {
  if (!is_wide(low)) return position_after(low);
  const uint64_t value = value_of(low), limit = high.empty() ? std::max(value, kLastStrided) : value_of(high);
  return number(kWideHead, value + step_within(limit - value, count));
}

std::string number_below(std::string_view high) {
  const uint64_t value = value_of(high);
  return is_wide(high) && value > 1 ? number(kWideHead, value - step_within(value, 1)) : position_before(high);
}

}  // namespace

std::string first_position() { return number(kZero, 0); }

std::string position_after(std::string_view last) {
  const int head = head_of(last);
  const uint64_t value = value_of(last);
  return value < greatest(digits_of(head)) ? number(head, value + 2) : number(head + 1, 1);
}

std::string position_before(std::string_view first) {
  const int head = head_of(first);
  const uint64_t value = value_of(first);
  return value > 1 ? number(head, value - 2) : number(head - 1, greatest(digits_of(head - 1)));
}

std::string position_between(std::string_view low, std::string_view high, uint64_t count) {
  CHECK(low < high);
  size_t common = 0;
  size_t size = 0;
  do {
    common += size;
    if (common == low.size()) return std::string(low) + number_below(high.substr(common));
    size = number_bytes(low.substr(common));
  } while (low.substr(common, size) == high.substr(common, size));
  const std::string_view above = high.substr(common);
  const std::string next = number_above(low.substr(common), above, count);
  // A path that begins with `next` may belong to a writer, whose suffix could sort behind `high`.
  if (next < above && !above.starts_with(next)) return std::string(low.substr(0, common)) + next;
  const std::string parent(low.substr(0, common + size));
  const std::string_view below = low.substr(parent.size());
  if (parent.size() >= kLeastWidePrefixBytes && !is_wide(below)) return parent + number(kWideHead, kFirstWide);
  return parent + (below.empty() ? first_position() : number_above(below, {}, count));
}

std::string position_within(std::string_view low, std::string_view high, uint64_t count) {
  if (!low.empty()) return high.empty() ? position_after(low) : position_between(low, high, count);
  return high.empty() ? first_position() : position_before(high);
}

// A writer appends a wide number made from its log's identity, so that its positions differ from those of other logs.
std::string position_of(LogId log, std::string position) {
  if (!log.agreed()) position += number(kWideHead, (log.value & (greatest(kMaxDigits) >> 1)) | 1);
  return position;
}

}  // namespace capstan
