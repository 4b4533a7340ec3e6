#include "server/commands/data/common/random_elements.h"

#include <absl/container/flat_hash_set.h>

#include <limits>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/sliced_run.h"

namespace capstan {
namespace {

// Nothing else bounds a reply of elements that are drawn again and again.
constexpr int64_t kMaxRepeatedDraws = 10'000'000;

// The shares of all slices differ by at most one.
RankRange even_share(uint64_t total, Slice slice) {
  const auto before = [&](uint64_t index) {
    return total / slice.count * index + total % slice.count * index / slice.count;
  };
  return {before(slice.index), before(slice.index + 1) - before(slice.index)};
}

// Draws from a hash that has expired fields, which keep their ranks. A negative count draws with repetition.
void draw_live_fields(Call& call, const KeyRef& key, uint64_t size, uint64_t live, int64_t count,
                      absl::FunctionRef<void(const Element&)> visit) {
  constexpr uint64_t kMaxTriesPerDraw = 64;
  CollectionOperations& collections = call.eval().collections();
  const uint64_t total = count < 0 ? static_cast<uint64_t>(-count) : std::min(static_cast<uint64_t>(count), live);
  // Trying random ranks is cheaper than listing the live ones, unless those are rare or most of them are wanted.
  if (size / live > kMaxTriesPerDraw || total > live / 2) {
    std::vector<uint64_t> ranks;
    uint64_t rank = 0;
    visit_run(call, key, {.count = size}, [&](const Element& field) {
      if (!collections.is_expired(field)) ranks.push_back(rank);
      ++rank;
    });
    for (const uint64_t drawn : count > 0 ? draw_ranks(call, total, live) : std::vector<uint64_t>())
      visit(collections.at(key, ranks[drawn]));
    for (uint64_t i = 0; count < 0 && i < total && !call.reply().over_limit(); ++i)
      visit(collections.at(key, ranks[call.eval().random().below(live)]));
    return;
  }
  absl::flat_hash_set<uint64_t> drawn;
  for (uint64_t found = 0; found < total;) {
    const uint64_t rank = call.eval().random().below(size);
    const Element field = collections.at(key, rank);
    if (collections.is_expired(field) || (count > 0 && !drawn.insert(rank).second)) continue;
    visit(field);
    ++found;
  }
}

}  // namespace

// Floyd's algorithm (Bentley, "A sample of brilliance", CACM 1987).
std::vector<uint64_t> draw_ranks(Call& call, uint64_t count, uint64_t size) {
  absl::flat_hash_set<uint64_t> drawn;
  std::vector<uint64_t> ranks;
  for (uint64_t below = size - count; below < size; ++below) {
    const uint64_t rank = call.eval().random().below(below + 1);
    ranks.push_back(drawn.insert(rank).second ? rank : below);
    drawn.insert(ranks.back());
  }
  return ranks;
}

void for_each_drawn(Call& call, const KeyRef& key, uint64_t size, uint64_t count, Slice slice,
                    absl::FunctionRef<void(const Element&)> visit) {
  if (count == size) return for_each_in_slice(call, key, {0, size}, slice, visit);
  const RankRange drawn = even_share(count, slice);
  const RankRange spared = even_share(size - count, slice);
  for (const uint64_t rank : draw_ranks(call, drawn.count, drawn.count + spared.count))
    visit(call.eval().collections().at(key, drawn.first + spared.first + rank));
}

Outcome reply_drawn_element(Call& call, const KeyRef& key, uint64_t size) {
  if (const uint64_t live = call.eval().collections().live_size(key); live < size) {
    draw_live_fields(call, key, size, live, 1, [&](const Element& field) { call.reply().bulk(field.id); });
  } else {
    size == 0 ? call.reply().null()
              : call.reply().bulk(call.eval().collections().at(key, call.eval().random().below(size)).id);
  }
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
  if (size == 0 || count == 0) {
    call.reply().array(0);
    return Outcome::kDone;
  }
  if (count < -kMaxRepeatedDraws)
    return reply_error(call, "ERR value is out of range, at most 10000000 elements are drawn with repetition");
  const uint64_t live = call.eval().collections().live_size(key);
  const uint64_t total = count < 0 ? static_cast<uint64_t>(-count) : std::min(static_cast<uint64_t>(count), live);
  if (live < size) {
    call.reply().array(total * items);
    draw_live_fields(call, key, size, live, count, write);
    return Outcome::kDone;
  }
  return reply_array_in_slices(call, {{{key, size}}, total}, [&](Slice slice) {
    uint64_t written = 0;
    const auto write_one = [&](const Element& element) {
      write(element);
      ++written;
    };
    if (count > 0) for_each_drawn(call, key, size, total, slice, write_one);
    const uint64_t repeated = count < 0 ? even_share(total, slice).count : 0;
    for (uint64_t i = 0; i < repeated && !call.reply().over_limit(); ++i)
      write_one(call.eval().collections().at(key, call.eval().random().below(size)));
    return written * items;
  });
}

}  // namespace capstan
