// Lists as a whole; what happens at their ends is in list_ends.cc.
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <deque>
#include <string>
#include <vector>

#include "quorum/model/position.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/common/long_read.h"
#include "server/commands/data/lists/list_ends.h"

namespace capstan {

namespace {

// The rank that an index names: counted from 0, or from −1 backwards; nullopt: there is none.
std::optional<uint64_t> rank_of(int64_t index, uint64_t size) {
  const int64_t rank = index < 0 ? index + static_cast<int64_t>(size) : index;
  if (rank < 0 || static_cast<uint64_t>(rank) >= size) return std::nullopt;
  return static_cast<uint64_t>(rank);
}

// The ranks [first, end) that a command's start and stop name, cut at both ends of the list.
struct Ranks {
  uint64_t first = 0;
  uint64_t end = 0;
};
Ranks ranks_of(int64_t start, int64_t stop, uint64_t size) {
  const auto count = static_cast<int64_t>(size);
  const int64_t first = std::max<int64_t>(start < 0 ? start + count : start, 0);
  const int64_t last = std::min(stop < 0 ? stop + count : stop, count - 1);
  if (first > last) return {};
  return {static_cast<uint64_t>(first), static_cast<uint64_t>(last) + 1};
}

Outcome lindex(Call& call, const KeyRef& key, uint64_t size) {
  if (size == 0) {
    call.reply().null();
    return Outcome::kDone;
  }
  const std::optional<int64_t> index = integer_argument(call, 2);
  if (!index) return Outcome::kDone;
  const std::optional<uint64_t> rank = rank_of(*index, size);
  rank ? call.reply().bulk(call.eval().collections().at(key, *rank).value) : call.reply().null();
  return Outcome::kDone;
}

Outcome lrange(Call& call) {
  const std::optional<int64_t> start = integer_argument(call, 2);
  if (!start) return Outcome::kDone;
  const std::optional<int64_t> stop = integer_argument(call, 3);
  if (!stop) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kPosition);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const Ranks ranks = ranks_of(*start, *stop, size);
  const uint64_t count = ranks.end - ranks.first;
  const auto head = [&] { call.reply().array(count); };
  return reply_elements(call, key, {.rank = ranks.first, .count = count}, head,
                        [&](const Element& element) { call.reply().bulk(element.value); });
}

Outcome lset(Call& call, const KeyRef& key, uint64_t size) {
  if (size == 0) return reply_error(call, "ERR no such key");
  const std::optional<int64_t> index = integer_argument(call, 2);
  if (!index) return Outcome::kDone;
  const std::optional<uint64_t> rank = rank_of(*index, size);
  if (!rank) return reply_error(call, "ERR index out of range");
  const Element element{call.eval().keep(call.eval().collections().at(key, *rank).id), call.args[3]};
  call.eval().collections().put(key, kPosition, std::span(&element, 1));
  call.eval().notifier().notify(EventClass::kList, "lset", key);
  call.reply().ok();
  return Outcome::kDone;
}

// Gives new positions to the elements around the rank that have long ones. Only log R does this, because two writers
// that did it concurrently would double the elements.
void shorten_positions(Call& call, const KeyRef& key, uint64_t size, uint64_t rank) {
  constexpr size_t kShortPosition = 16;
  std::deque<Element> moved;
  std::string low, high;
  const auto gather = [&](uint64_t from, bool backwards, std::string& end) {
    call.eval().collections().walk(key, from, backwards, [&](const Element& element) {
      if (element.id.size() <= kShortPosition) {
        end = element.id;
        return false;
      }
      const Element kept{call.eval().keep(element.id), call.eval().keep(element.value)};
      backwards ? moved.push_front(kept) : moved.push_back(kept);
      return true;
    });
  };
  if (rank > 0) gather(rank - 1, true, low);
  if (rank < size) gather(rank, false, high);
  std::vector<Element> placed;
  absl::flat_hash_set<std::string_view> taken;
  for (const Element& element : moved) {
    low = position_within(low, high, moved.size() - placed.size());
    placed.push_back({call.eval().keep(low), element.value});
    taken.insert(placed.back().id);
  }
  std::vector<std::string_view> left;
  for (const Element& element : moved) {
    if (!taken.contains(element.id)) left.push_back(element.id);
  }
  call.eval().collections().put(key, kPosition, placed);
  if (!left.empty()) call.eval().collections().remove(key, kPosition, left);
}

Outcome linsert(Call& call) {
  const bool after = same_word(call.args[2], "after");
  if (!after && !same_word(call.args[2], "before")) return reply_syntax_error(call);
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kPosition);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  uint64_t pivot = 0;
  call.eval().collections().walk(key, 0, false, [&](const Element& element) {
    if (element.value == call.args[3]) return false;
    ++pivot;
    return true;
  });
  if (pivot == size) {
    call.reply().integer(size == 0 ? 0 : -1);
    return Outcome::kDone;
  }
  const uint64_t rank = after ? pivot + 1 : pivot;
  std::string position = new_position(call, key, size, rank);
  if (position.size() > kLongPositionBytes && call.eval().log().agreed()) {
    shorten_positions(call, key, size, rank);
    position = new_position(call, key, size, rank);
  }
  const Element element{call.eval().keep(position), call.args[4]};
  call.eval().collections().put(key, kPosition, std::span(&element, 1));
  call.eval().notifier().notify(EventClass::kList, "linsert", key);
  call.reply().integer(static_cast<int64_t>(size + 1));
  return Outcome::kDone;
}

Outcome remove_matches_in_slices(Call& call, SlicedRun& run, const KeyRef& key, const ElementRun& list, uint64_t most) {
  SlicedResult* const result = run.advance([&](SlicedResult& so_far, Slice slice) {
    BulkWriter& gone = *so_far.bulk_writer();
    for_each_of_run(call, key, list, slice, [&](const Element& element) {
      if (gone.elements() < most && element.value == call.args[3]) gone.add({element.id, {}});
    });
    return gone.elements() < most && !slice.is_last();
  });
  if (result == nullptr) return run.pause();
  remove_staged(call, *result->bulk_writer(), key, kPosition, list.count, "lrem");
  call.reply().integer(static_cast<int64_t>(result->bulk_writer()->elements()));
  return Outcome::kDone;
}

// The positions of the first `most` elements that equal args[3].
std::vector<std::string_view> find_matches(Call& call, const KeyRef& key, const ElementRun& list, uint64_t most) {
  std::vector<std::string_view> found;
  if (most == 0) return found;
  call.eval().collections().walk(key, list.rank, list.backwards, [&](const Element& element) {
    if (element.value == call.args[3]) found.push_back(call.eval().keep(element.id));
    return found.size() < most;
  });
  return found;
}

// Comparing is fast, so only many removals are worth slices.
Outcome lrem(Call& call) {
  const std::optional<int64_t> count = integer_argument(call, 2);
  if (!count) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kPosition);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const bool backwards = *count < 0;
  const uint64_t most = *count == 0 ? size : backwards ? -static_cast<uint64_t>(*count) : static_cast<uint64_t>(*count);
  const ElementRun list{backwards ? size - 1 : 0, size, backwards};
  uint64_t too_many = SlicedRun::one_step_limit(call, true);
  if (too_many != UINT64_MAX) too_many = std::min(too_many, 2 + kMaxStepBytes / (call.args[3].size() + 1));
  std::vector<std::string_view> gone = find_matches(call, key, list, std::min(most, too_many));
  if (gone.size() == too_many) {
    SlicedRun run(call, {{{key, size}}, size}, BulkTarget{key, kPosition, BulkAction::kRemove});
    if (run) return remove_matches_in_slices(call, run, key, list, most);
    gone = find_matches(call, key, list, most);
  }
  if (!gone.empty()) take_elements(call, key, kPosition, gone, "lrem");
  call.reply().integer(static_cast<int64_t>(gone.size()));
  return Outcome::kDone;
}

Outcome ltrim(Call& call) {
  const std::optional<int64_t> start = integer_argument(call, 2);
  if (!start) return Outcome::kDone;
  const std::optional<int64_t> stop = integer_argument(call, 3);
  if (!stop) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kPosition);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const Ranks kept = ranks_of(*start, *stop, size);
  const RankRange gone[] = {{0, kept.first}, {kept.end, size - kept.end}};
  const Outcome outcome = size == 0 ? Outcome::kDone : remove_ranges(call, key, kPosition, gone, "ltrim");
  if (outcome == Outcome::kDone) call.reply().ok();
  return outcome;
}

// --- LPOS

struct PositionSearch {
  int64_t rank = 1;
  std::optional<int64_t> count;
  int64_t most_compared = 0;  // 0: all
};

// Nullopt: refused, the error is replied.
std::optional<PositionSearch> parse_search(Call& call) {
  PositionSearch search;
  const auto refuse_with = [&](std::string_view error) {
    reply_error(call, error);
    return std::nullopt;
  };
  for (size_t i = 3; i < call.args.size(); i += 2) {
    const std::string_view option = call.args[i];
    if (i + 1 == call.args.size()) return refuse_with("ERR syntax error");
    const std::optional<int64_t> value = resp::parse_integer(call.args[i + 1]);
    if (same_word(option, "rank")) {
      if (!value) return refuse_with("ERR value is not an integer or out of range");
      if (*value == 0) {
        return refuse_with(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to "
            "start from the end of the list");
      }
      search.rank = *value;
    } else if (same_word(option, "count")) {
      if (!value || *value < 0) return refuse_with("ERR COUNT can't be negative");
      search.count = value;
    } else if (same_word(option, "maxlen")) {
      if (!value || *value < 0) return refuse_with("ERR MAXLEN can't be negative");
      search.most_compared = *value;
    } else {
      return refuse_with("ERR syntax error");
    }
  }
  return search;
}

// The ranks of the elements that the search finds, in its order.
std::vector<uint64_t> matches(Call& call, const KeyRef& key, uint64_t size, const PositionSearch& search) {
  const bool backwards = search.rank < 0;
  uint64_t to_skip = (backwards ? -static_cast<uint64_t>(search.rank) : static_cast<uint64_t>(search.rank)) - 1;
  const uint64_t wanted = search.count.value_or(1) == 0 ? size : static_cast<uint64_t>(search.count.value_or(1));
  const uint64_t most = search.most_compared == 0 ? size : static_cast<uint64_t>(search.most_compared);
  std::vector<uint64_t> found;
  uint64_t compared = 0;
  call.eval().collections().walk(key, backwards ? size - 1 : 0, backwards, [&](const Element& element) {
    if (element.value == call.args[2]) {
      if (to_skip == 0) found.push_back(backwards ? size - 1 - compared : compared);
      to_skip -= to_skip > 0;
    }
    return ++compared < most && found.size() < wanted;
  });
  return found;
}

Outcome lpos(Call& call) {
  const std::optional<PositionSearch> search = parse_search(call);
  if (!search) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kPosition);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const std::vector<uint64_t> found = matches(call, key, size, *search);
  if (search->count) call.reply().array(found.size());
  for (const uint64_t rank : found) call.reply().integer(static_cast<int64_t>(rank));
  if (!search->count && found.empty()) call.reply().null();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "list",
                                       .group = "list",
                                       .elements = ElementKind::kPosition};

constexpr CommandSpec kCommands[] = {
    {.name = "lindex",
     .arity = 3,
     .flags = kReadonly,
     .run = on_collection<kPosition, lindex>,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(log(N))",
     .summary = "The element at an index; negative ones count from the end",
     .syntax = "<key:key> <index:integer>"},
    {.name = "linsert",
     .arity = 5,
     .flags = kWrite | kDenyOom,
     .run = linsert,
     .key_use = "RW INSERT",
     .since = "2.2.0",
     .complexity = "O(N) for N elements before the pivot",
     .summary = "Inserts an element next to the first one that is the pivot",
     .syntax = "<key:key> (BEFORE|AFTER) <pivot:string> <element:string>"},
    {.name = "llen",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = on_collection<kPosition, reply_size>,
     .key_use = "RO",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Number of a list's elements",
     .syntax = "<key:key>"},
    {.name = "lpos",
     .arity = -3,
     .flags = kReadonly,
     .run = lpos,
     .key_use = "RO ACCESS",
     .since = "6.0.6",
     .complexity = "O(N) for N elements compared",
     .summary = "Where in a list an element is",
     .syntax = "<key:key> <element:string> [RANK <rank:integer>] [COUNT <num-matches:integer>] "
               "[MAXLEN <len:integer>]"},
    {.name = "lrange",
     .arity = 4,
     .flags = kReadonly,
     .run = lrange,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(log(N) + M) for M elements replied",
     .summary = "The elements from one index to another, both included",
     .syntax = "<key:key> <start:integer> <stop:integer>"},
    {.name = "lrem",
     .arity = 4,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = lrem,
     .key_use = "RW DELETE",
     .since = "1.0.0",
     .complexity = "O(N)",
     .summary = "Removes elements equal to one: the first ones, with a negative count the last ones, with 0 all",
     .syntax = "<key:key> <count:integer> <element:string>"},
    {.name = "lset",
     .arity = 4,
     .flags = kWrite | kDenyOom,
     .run = on_collection<kPosition, lset>,
     .key_use = "RW UPDATE",
     .since = "1.0.0",
     .complexity = "O(log(N))",
     .summary = "Replaces the element at an index",
     .syntax = "<key:key> <index:integer> <element:string>"},
    {.name = "ltrim",
     .arity = 4,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = ltrim,
     .key_use = "RW DELETE",
     .since = "1.0.0",
     .complexity = "O(M) for M elements removed",
     .summary = "Removes all elements but those from one index to another",
     .syntax = "<key:key> <start:integer> <stop:integer>"},
};

}  // namespace

CommandFamily list_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
