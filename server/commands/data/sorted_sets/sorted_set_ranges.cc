// Ranges of sorted sets, by rank, score or member: read, stored, counted, removed.
#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

#include "lmdb-store/collections/element_codec.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/long_read.h"
#include "server/commands/data/sorted_sets/sorted_set.h"

namespace capstan {
namespace {

constexpr ElementKind kKind = ElementKind::kScore;

enum class By : uint8_t { kRank, kScore, kMember };

// An end of a range by score or member.
struct Bound {
  enum class At : uint8_t { kLowest, kScore, kMember, kHighest };
  At at = At::kLowest;
  bool exclusive = false;
  double score = 0;
  std::string_view member;
};

struct Range {
  By by = By::kRank;
  bool reverse = false;  // from the highest member on; ranks and `offset` count from there
  // By rank: the first and the last one; negative: from the other end.
  int64_t start = 0;
  int64_t end = 0;
  // By score or member: the part that is meant. A negative limit is none.
  Bound low;
  Bound high;
  int64_t offset = 0;
  int64_t limit = -1;
};

// --- which members a range has

// How many members stand before the bound; behind: and at it.
uint64_t members_before(Call& call, const KeyRef& key, uint64_t size, const Bound& bound, bool behind) {
  using lmdb_store::ordered_score;
  switch (bound.at) {
    case Bound::At::kLowest:
      return 0;
    case Bound::At::kScore:
      return call.eval().collections().rank(key, {ordered_score(bound.score) + (behind ? 1 : 0), {}});
    case Bound::At::kMember: {
      // All members have the same score (ranks_of_bounds).
      const uint64_t score = ordered_score(score_of(call.eval().collections().at(key, 0)));
      std::string member(bound.member);
      if (behind) member.push_back('\0');
      return call.eval().collections().rank(key, {score, member});
    }
    case Bound::At::kHighest:
      break;
  }
  return size;
}

RankRange clip_ranks(const Range& range, uint64_t size) {
  const auto count = static_cast<int64_t>(size);
  const int64_t start = std::max<int64_t>(range.start < 0 ? range.start + count : range.start, 0);
  const int64_t end = std::min(range.end < 0 ? range.end + count : range.end, count - 1);
  if (start > end) return {};
  return {static_cast<uint64_t>(range.reverse ? count - 1 - end : start), static_cast<uint64_t>(end - start + 1)};
}

bool is_before(std::string_view member, const Bound& bound, bool or_equal) {
  if (bound.at != Bound::At::kMember) return bound.at == Bound::At::kHighest;
  return or_equal ? member <= bound.member : member < bound.member;
}

// The ranks [first, last) of a range by member where scores differ. The result is exact if members ascend with their
// scores. Redis leaves other orders unspecified; for a small set this takes the first run in range, as Redis does.
std::pair<uint64_t, uint64_t> search_members(Call& call, const KeyRef& key, uint64_t size, const Range& range) {
  constexpr uint64_t kLinearSearch = 128;
  // Whether the member at an index, counted in the range's direction, comes before its start or its end.
  const auto precedes = [&](uint64_t index, bool end) {
    const std::string_view member = call.eval().collections().at(key, range.reverse ? size - 1 - index : index).id;
    const bool high = end != range.reverse;
    const Bound& bound = high ? range.high : range.low;
    return is_before(member, bound, bound.exclusive != high) != range.reverse;
  };
  const auto search = [&](uint64_t from, bool end) {
    for (uint64_t to = size; from < to;) {
      const uint64_t probe = to - from > kLinearSearch ? from + (to - from) / 2 : from;
      if (precedes(probe, end)) {
        from = probe + 1;
      } else {
        to = probe;
      }
    }
    return from;
  };
  if (precedes(size - 1, false) || !precedes(0, true)) return {0, 0};
  const uint64_t start = search(0, false);
  const uint64_t stop = search(start, true);
  return range.reverse ? std::pair(size - stop, size - start) : std::pair(start, stop);
}

std::pair<uint64_t, uint64_t> ranks_of_bounds(Call& call, const KeyRef& key, uint64_t size, const Range& range) {
  if (range.by == By::kMember) {
    const double lowest = score_of(call.eval().collections().at(key, 0));
    if (lowest != score_of(call.eval().collections().at(key, size - 1))) return search_members(call, key, size, range);
  }
  return {members_before(call, key, size, range.low, range.low.exclusive),
          members_before(call, key, size, range.high, !range.high.exclusive)};
}

RankRange ranks_in(Call& call, const KeyRef& key, uint64_t size, const Range& range) {
  if (size == 0) return {};
  if (range.by == By::kRank) return clip_ranks(range, size);
  const auto [first, last] = ranks_of_bounds(call, key, size, range);
  const uint64_t found = last > first ? last - first : 0;
  const uint64_t skipped = range.offset < 0 ? found : std::min(found, static_cast<uint64_t>(range.offset));
  const uint64_t left = found - skipped;
  const uint64_t count = range.limit < 0 ? left : std::min(left, static_cast<uint64_t>(range.limit));
  return {range.reverse ? last - skipped - count : first + skipped, count};
}

// --- arguments; "false": refused, the error is replied

// As strtod() has it: spaces may come first, nothing is 0, and what is too large is infinite.
bool read_score_bound(std::string_view text, Bound& bound) {
  bound.at = Bound::At::kScore;
  bound.exclusive = text.starts_with('(');
  const std::string number(text.substr(bound.exclusive ? 1 : 0));
  char* end;
  bound.score = std::strtod(number.c_str(), &end);
  return *end == '\0' && !std::isnan(bound.score);
}

bool read_member_bound(std::string_view text, Bound& bound) {
  if (text == "-" || text == "+") {
    bound.at = text == "-" ? Bound::At::kLowest : Bound::At::kHighest;
    return true;
  }
  if (!text.starts_with('(') && !text.starts_with('[')) return false;
  bound.at = Bound::At::kMember;
  bound.exclusive = text.front() == '(';
  bound.member = text.substr(1);
  return true;
}

// args[index] and the next one say from where to where, in the range's direction.
bool read_bounds(Call& call, size_t index, Range& range) {
  if (range.by == By::kRank) {
    const std::optional<int64_t> start = integer_argument(call, index);
    const std::optional<int64_t> end = start ? integer_argument(call, index + 1) : std::nullopt;
    range.start = start.value_or(0);
    range.end = end.value_or(0);
    return end.has_value();
  }
  const bool by_score = range.by == By::kScore;
  const auto read = by_score ? read_score_bound : read_member_bound;
  const std::string_view low = call.args[range.reverse ? index + 1 : index];
  const std::string_view high = call.args[range.reverse ? index : index + 1];
  if (read(low, range.low) && read(high, range.high)) return true;
  reply_error(call, by_score ? "ERR min or max is not a float" : "ERR min or max not valid string range item");
  return false;
}

// What is settled by a command's name.
struct Form {
  bool open = false;  // ZRANGE and ZRANGESTORE: options say by what, and in which direction
  By by = By::kRank;
  bool reverse = false;
  bool stores = false;
};

struct RangeOptions {
  bool by_given = false;
  bool with_scores = false;
  Range range;
};

// False: it is no option that could stand at args[at]. Moves `at` to the option's last word.
bool read_flag(Call& call, size_t at, const Form& form, RangeOptions& options) {
  const std::string_view word = call.args[at];
  const bool by_score = same_word(word, "byscore");
  if (same_word(word, "withscores") && !form.stores) {
    options.with_scores = true;
  } else if (same_word(word, "rev") && form.open && !options.range.reverse) {
    options.range.reverse = true;
  } else if ((by_score || same_word(word, "bylex")) && form.open && !options.by_given) {
    options.by_given = true;
    options.range.by = by_score ? By::kScore : By::kMember;
  } else {
    return false;
  }
  return true;
}

bool read_limit(Call& call, size_t at, Range& range) {
  const std::optional<int64_t> offset = integer_argument(call, at + 1);
  const std::optional<int64_t> limit = offset ? integer_argument(call, at + 2) : std::nullopt;
  range.offset = offset.value_or(0);
  range.limit = limit.value_or(-1);
  return limit.has_value();
}

// The bounds stand at args[index], the options behind them.
bool read_range(Call& call, size_t index, const Form& form, RangeOptions& options) {
  Range& range = options.range;
  range.by = form.by;
  range.reverse = form.reverse;
  for (size_t at = index + 2; at < call.args.size(); ++at) {
    if (same_word(call.args[at], "limit") && at + 2 < call.args.size()) {
      if (!read_limit(call, at, range)) return false;
      at += 2;
    } else if (!read_flag(call, at, form, options)) {
      reply_syntax_error(call);
      return false;
    }
  }
  if (range.by == By::kRank && range.limit != -1) {
    reply_error(call, "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    return false;
  }
  if (range.by == By::kMember && options.with_scores) {
    reply_error(call, "ERR syntax error, WITHSCORES not supported in combination with BYLEX");
    return false;
  }
  return read_bounds(call, index, range);
}

// --- commands

template <Form form>
Outcome zrange(Call& call) {
  RangeOptions options;
  if (!read_range(call, 2, form, options)) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kKind);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const RankRange ranks = ranks_in(call, key, size, options.range);
  const bool backwards = options.range.reverse;
  const ElementRun run{backwards ? ranks.first + ranks.count - 1 : ranks.first, ranks.count, backwards};
  const auto head = [&] { begin_members(call, ranks.count, options.with_scores); };
  return reply_elements(call, key, run, head, [&](const Element& element) {
    reply_member(call, {element.id, score_of(element)}, options.with_scores);
  });
}

Outcome zrangestore(Call& call) {
  RangeOptions options;
  if (!read_range(call, 3, {.open = true, .stores = true}, options)) return Outcome::kDone;
  const KeyRef source = call.key(2);
  const auto [lookup, size] = call.eval().collections().find(source, kKind);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  call.eval().keys().notify_if_missing(source);  // it writes, so nobody else says it
  const RankRange ranks = ranks_in(call, source, size, options.range);
  return store_result(call, {{{source, size}}, ranks.count}, call.key(1), kKind, "zrangestore", [&](Slice slice) {
    std::vector<Element> members;
    for_each_in_slice(call, source, ranks, slice, [&](const Element& element) {
      members.push_back({call.eval().keep(element.id), keep_score(call, score_of(element))});
    });
    return members;
  });
}

template <By by>
Outcome zcount(Call& call) {
  Range range = {.by = by};
  if (!read_bounds(call, 2, range)) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kKind);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  call.reply().integer(static_cast<int64_t>(ranks_in(call, key, size, range).count));
  return Outcome::kDone;
}

template <By by>
Outcome zremrange(Call& call) {
  Range range = {.by = by};
  if (!read_bounds(call, 2, range)) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kKind);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const RankRange ranks = ranks_in(call, key, size, range);
  const Outcome outcome =
      ranks.count == 0 ? Outcome::kDone : remove_ranges(call, key, kKind, {&ranks, 1}, call.spec->name);
  if (outcome == Outcome::kDone) call.reply().integer(static_cast<int64_t>(ranks.count));
  return outcome;
}

// --- the table

constexpr std::string_view kReading = "O(log N + M) for M members that are replied";
constexpr std::string_view kRemoving = "O(M log N) for M members that go";

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "sortedset",
                                       .group = "sorted-set",
                                       .complexity = kReading,
                                       .elements = ElementKind::kScore};

constexpr CommandSpec kCommands[] = {
    {.name = "zcount",
     .arity = 4,
     .flags = kReadonly | kFast,
     .run = zcount<By::kScore>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(log N)",
     .summary = "Number of members with scores in a range",
     .syntax = "<key:key> <min:double> <max:double>"},
    {.name = "zlexcount",
     .arity = 4,
     .flags = kReadonly | kFast,
     .run = zcount<By::kMember>,
     .key_use = "RO ACCESS",
     .since = "2.8.9",
     .complexity = "O(log N)",
     .summary = "Number of members between two, where all have one score",
     .syntax = "<key:key> <min:string> <max:string>"},
    {.name = "zrange",
     .arity = -4,
     .flags = kReadonly,
     .run = zrange<Form{.open = true}>,
     .key_use = "RO ACCESS",
     .since = "1.2.0",
     .summary = "Members in a range of ranks, scores or members",
     .syntax = "<key:key> <start:string> <stop:string> [BYSCORE|BYLEX] [REV] [LIMIT <offset:integer> <count:integer>] "
               "[WITHSCORES]"},
    {.name = "zrangebylex",
     .arity = -4,
     .flags = kReadonly,
     .run = zrange<Form{.by = By::kMember}>,
     .key_use = "RO ACCESS",
     .since = "2.8.9",
     .summary = "Members between two, where all have one score",
     .syntax = "<key:key> <min:string> <max:string> [LIMIT <offset:integer> <count:integer>]"},
    {.name = "zrangebyscore",
     .arity = -4,
     .flags = kReadonly,
     .run = zrange<Form{.by = By::kScore}>,
     .key_use = "RO ACCESS",
     .since = "1.0.5",
     .summary = "Members with scores in a range",
     .syntax = "<key:key> <min:double> <max:double> [WITHSCORES] [LIMIT <offset:integer> <count:integer>]"},
    {.name = "zrangestore",
     .arity = -5,
     .flags = kWrite | kDenyOom,
     .keys = {1, 2, 1},
     .run = zrangestore,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "6.2.0",
     .complexity = "O(log N + M log M) for M members that are stored",
     .summary = "Stores what ZRANGE would reply",
     .syntax = "<destination:key> <source:key> <min:string> <max:string> [BYSCORE|BYLEX] [REV] "
               "[LIMIT <offset:integer> <count:integer>]"},
    {.name = "zremrangebylex",
     .arity = 4,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = zremrange<By::kMember>,
     .key_use = "RW DELETE",
     .since = "2.8.9",
     .complexity = kRemoving,
     .summary = "Removes the members between two, where all have one score",
     .syntax = "<key:key> <min:string> <max:string>"},
    {.name = "zremrangebyrank",
     .arity = 4,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = zremrange<By::kRank>,
     .key_use = "RW DELETE",
     .since = "2.0.0",
     .complexity = kRemoving,
     .summary = "Removes the members in a range of ranks",
     .syntax = "<key:key> <start:integer> <stop:integer>"},
    {.name = "zremrangebyscore",
     .arity = 4,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = zremrange<By::kScore>,
     .key_use = "RW DELETE",
     .since = "1.2.0",
     .complexity = kRemoving,
     .summary = "Removes the members with scores in a range",
     .syntax = "<key:key> <min:double> <max:double>"},
    {.name = "zrevrange",
     .arity = -4,
     .flags = kReadonly,
     .run = zrange<Form{.reverse = true}>,
     .key_use = "RO ACCESS",
     .since = "1.2.0",
     .summary = "Members in a range of ranks, the highest first",
     .syntax = "<key:key> <start:integer> <stop:integer> [WITHSCORES]"},
    {.name = "zrevrangebylex",
     .arity = -4,
     .flags = kReadonly,
     .run = zrange<Form{.by = By::kMember, .reverse = true}>,
     .key_use = "RO ACCESS",
     .since = "2.8.9",
     .summary = "Members between two, where all have one score, the last first",
     .syntax = "<key:key> <max:string> <min:string> [LIMIT <offset:integer> <count:integer>]"},
    {.name = "zrevrangebyscore",
     .arity = -4,
     .flags = kReadonly,
     .run = zrange<Form{.by = By::kScore, .reverse = true}>,
     .key_use = "RO ACCESS",
     .since = "2.2.0",
     .summary = "Members with scores in a range, the highest first",
     .syntax = "<key:key> <max:double> <min:double> [WITHSCORES] [LIMIT <offset:integer> <count:integer>]"},
};

}  // namespace

CommandFamily sorted_set_range_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
