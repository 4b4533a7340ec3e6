#include "server/commands/data/random_elements.h"

#include <absl/container/flat_hash_set.h>

#include <limits>

#include "server/commands/data/arguments.h"

namespace capstan {
namespace {

// Nothing else bounds a reply of elements that are drawn again and again.
constexpr int64_t kMaxRepeatedDraws = 10'000'000;

}  // namespace

// Floyd's algorithm (Bentley, "A sample of brilliance", CACM 1987).
std::vector<uint64_t> draw_ranks(Call& call, uint64_t count, uint64_t size) {
  absl::flat_hash_set<uint64_t> drawn;
  std::vector<uint64_t> ranks;
  for (uint64_t below = size - count; below < size; ++below) {
    const uint64_t rank = call.eval().draw(below + 1);
    ranks.push_back(drawn.insert(rank).second ? rank : below);
    drawn.insert(ranks.back());
  }
  return ranks;
}

Outcome reply_drawn_element(Call& call, const KeyRef& key, uint64_t size) {
  size == 0 ? call.reply().null() : call.reply().bulk(call.eval().element_at(key, call.eval().draw(size)).id);
  return Outcome::kDone;
}

std::optional<int64_t> draw_count_argument(Call& call) {
  const std::optional<int64_t> count = integer_argument(call, 2);
  if (count != std::numeric_limits<int64_t>::min()) return count;
  reply_error(call, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807");
  return std::nullopt;
}

Outcome reply_drawn_elements(Call& call, const KeyRef& key, uint64_t size, int64_t count, size_t items,
                             absl::FunctionRef<void(const Element&)> write) {
  const auto write_at = [&](uint64_t rank) { write(call.eval().element_at(key, rank)); };
  if (size == 0 || count == 0) {
    call.reply().array(0);
  } else if (count < -kMaxRepeatedDraws) {
    return reply_error(call, "ERR value is out of range, at most 10000000 elements are drawn with repetition");
  } else if (count < 0) {
    call.reply().array(static_cast<size_t>(-count) * items);
    for (int64_t left = count; left < 0 && !call.reply().over_limit(); ++left) write_at(call.eval().draw(size));
  } else if (static_cast<uint64_t>(count) >= size) {
    call.reply().array(size * items);
    call.eval().for_each_element(key, write);
  } else {
    call.reply().array(static_cast<size_t>(count) * items);
    for (const uint64_t rank : draw_ranks(call, static_cast<uint64_t>(count), size)) write_at(rank);
  }
  return Outcome::kDone;
}

}  // namespace capstan
