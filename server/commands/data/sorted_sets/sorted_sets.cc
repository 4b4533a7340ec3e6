// Sorted sets: members and their scores.
#include <cmath>
#include <limits>
#include <string>

#include "lmdb-store/collections/element_codec.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/random_elements.h"
#include "server/commands/data/sorted_sets/sorted_set.h"

namespace capstan {
namespace {

// --- ZADD and ZINCRBY

struct AddArguments {
  AddOptions options;
  bool increments = false;  // INCR
  absl::InlinedVector<ScoredMember, 4> members;
};

// What the options do not allow together; empty: nothing.
std::string_view conflict(const AddArguments& arguments, size_t members) {
  const AddOptions& options = arguments.options;
  if (options.absent_only && options.present_only) {
    return "ERR XX and NX options at the same time are not compatible";
  }
  if (options.greater_only + options.less_only + options.absent_only > 1) {
    return "ERR GT, LT, and/or NX options at the same time are not compatible";
  }
  if (arguments.increments && members > 1) return "ERR INCR option supports a single increment-element pair";
  return {};
}

// True: the word was an option.
bool read_option(std::string_view word, AddArguments& arguments) {
  const std::pair<std::string_view, bool&> flags[] = {
      {"nx", arguments.options.absent_only},   {"xx", arguments.options.present_only},
      {"gt", arguments.options.greater_only},  {"lt", arguments.options.less_only},
      {"ch", arguments.options.count_changed}, {"incr", arguments.increments},
  };
  for (const auto& [name, flag] : flags) {
    if (same_word(word, name)) return flag = true;
  }
  return false;
}

// False: refused, the error is replied.
bool read_add_arguments(Call& call, AddArguments& arguments) {
  size_t at = 2;
  while (at < call.args.size() && read_option(call.args[at], arguments)) ++at;
  const size_t words = call.args.size() - at;
  if (words == 0 || words % 2 != 0) {
    reply_syntax_error(call);
    return false;
  }
  if (const std::string_view error = conflict(arguments, words / 2); !error.empty()) {
    reply_error(call, error);
    return false;
  }
  for (; at < call.args.size(); at += 2) {
    const std::optional<double> score = score_argument(call, at);
    if (!score) return false;
    arguments.members.push_back({call.args[at + 1], *score});
  }
  return true;
}

Outcome increment(Call& call, const AddOptions& options, const ScoredMember& by) {
  const KeyRef key = call.key(1);
  const Lookup lookup = call.eval().collections().find(key, kScore).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const std::optional<double> before = score_of(call, key, by.member);
  const double sum = before ? *before + by.score : by.score;
  if (before ? options.absent_only : options.present_only) {
    call.reply().null();
    return Outcome::kDone;
  }
  if (std::isnan(sum)) return reply_error(call, "ERR resulting score is not a number (NaN)");
  if (before && ((options.greater_only && sum <= *before) || (options.less_only && sum >= *before))) {
    call.reply().null();
    return Outcome::kDone;
  }
  if (sum != before) {
    call.eval().collections().add(key, kScore, by.member, Number::real(by.score), keep_score(call, sum));
    call.eval().notifier().notify(EventClass::kSortedSet, "zincr", key);
  }
  call.reply().real(sum);
  return Outcome::kDone;
}

template <bool increments>
Outcome zadd(Call& call) {
  AddArguments arguments;
  arguments.increments = increments;
  if (!read_add_arguments(call, arguments)) return Outcome::kDone;
  return arguments.increments ? increment(call, arguments.options, arguments.members.front())
                              : add_members(call, call.key(1), arguments.members, arguments.options);
}

// --- members

Outcome zrem(Call& call, const KeyRef& key, uint64_t /*size*/) {
  return take_named_elements(call, key, kScore, "zrem");
}

void reply_score(Call& call, const KeyRef& key, std::string_view member) {
  const std::optional<double> score = score_of(call, key, member);
  score ? call.reply().real(*score) : call.reply().null();
}

Outcome zscore(Call& call, const KeyRef& key, uint64_t /*size*/) {
  reply_score(call, key, call.args[2]);
  return Outcome::kDone;
}

Outcome zmscore(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.eval().collections().expect(key, call.args.subspan(2));
  call.reply().array(call.args.size() - 2);
  for (const std::string_view member : call.args.subspan(2)) reply_score(call, key, member);
  return Outcome::kDone;
}

template <bool reverse>
Outcome reply_rank(Call& call, const KeyRef& key, uint64_t size) {
  const std::string_view member = call.args[2];
  const bool with_score = call.args.size() == 4;
  const std::optional<double> score = score_of(call, key, member);
  if (!score) {
    with_score ? call.reply().null_array() : call.reply().null();
    return Outcome::kDone;
  }
  const uint64_t rank = call.eval().collections().rank(key, lmdb_store::place_by_score(*score, member));
  if (with_score) call.reply().array(2);
  call.reply().integer(static_cast<int64_t>(reverse ? size - 1 - rank : rank));
  if (with_score) call.reply().real(*score);
  return Outcome::kDone;
}

template <bool reverse>
Outcome zrank(Call& call) {
  if (call.args.size() > 4) return reply_wrong_arity(call, *call.spec);
  if (call.args.size() == 4 && !same_word(call.args[3], "withscore")) return reply_syntax_error(call);
  return on_collection<kScore, reply_rank<reverse>>(call);
}

Outcome zrandmember(Call& call) {
  if (call.args.size() == 2) return on_collection<kScore, reply_drawn_element>(call);
  const std::optional<int64_t> count = draw_count_argument(call);
  if (!count) return Outcome::kDone;
  const bool with_scores = call.args.size() == 4 && same_word(call.args[3], "withscores");
  if (call.args.size() > 3 && !with_scores) return reply_syntax_error(call);
  constexpr int64_t kMaxPairs = std::numeric_limits<int64_t>::max() / 2;
  if (with_scores && (*count > kMaxPairs || *count < -kMaxPairs)) {
    return reply_error(call, "ERR value is out of range");
  }
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kScore);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  return reply_drawn_elements(call, key, size, *count, items_of_member(call, with_scores), [&](const Element& element) {
    reply_member(call, {element.id, score_of(element)}, with_scores);
  });
}

// --- the table

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "sortedset",
                                       .group = "sorted-set",
                                       .elements = ElementKind::kScore};

constexpr CommandSpec kCommands[] = {
    {.name = "zadd",
     .arity = -4,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = zadd<false>,
     .key_use = "RW UPDATE",
     .since = "1.2.0",
     .complexity = "O(log N) per member",
     .summary = "Adds members with their scores, or gives them new ones",
     .syntax = "<key:key> [NX|XX] [GT|LT] [CH] [INCR] (<score:double> <member:string>)…",
     .is_conditional = has_add_condition},
    {.name = "zcard",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = on_collection<kScore, reply_size>,
     .key_use = "RO",
     .since = "1.2.0",
     .complexity = "O(1)",
     .summary = "Number of a sorted set's members",
     .syntax = "<key:key>"},
    {.name = "zincrby",
     .arity = 4,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = zadd<true>,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.2.0",
     .complexity = "O(log N)",
     .summary = "Adds to a member's score; a missing one counts as 0",
     .syntax = "<key:key> <increment:integer> <member:string>"},
    {.name = "zmscore",
     .arity = -3,
     .flags = kReadonly | kFast,
     .run = on_collection<kScore, zmscore>,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .complexity = "O(1) per member",
     .summary = "Scores of members",
     .syntax = "<key:key> <member:string>…"},
    {.name = "zrandmember",
     .arity = -2,
     .flags = kReadonly,
     .run = zrandmember,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .complexity = "O(log N) per member",
     .summary = "Replies random members",
     .syntax = "<key:key> [<count:integer> [WITHSCORES]]",
     .tips = "nondeterministic_output"},
    {.name = "zrank",
     .arity = -3,
     .flags = kReadonly | kFast | kTrailingLevel,
     .run = zrank<false>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(log N)",
     .summary = "How many members have lower scores",
     .syntax = "<key:key> <member:string> [WITHSCORE]"},
    {.name = "zrem",
     .arity = -3,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = on_collection<kScore, zrem>,
     .key_use = "RW DELETE",
     .since = "1.2.0",
     .complexity = "O(log N) per member",
     .summary = "Removes members, and replies how many were there",
     .syntax = "<key:key> <member:string>…"},
    {.name = "zrevrank",
     .arity = -3,
     .flags = kReadonly | kFast | kTrailingLevel,
     .run = zrank<true>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(log N)",
     .summary = "How many members have higher scores",
     .syntax = "<key:key> <member:string> [WITHSCORE]"},
    {.name = "zscore",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = on_collection<kScore, zscore>,
     .key_use = "RO ACCESS",
     .since = "1.2.0",
     .complexity = "O(1)",
     .summary = "A member's score",
     .syntax = "<key:key> <member:string>"},
};

}  // namespace

CommandFamily sorted_set_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
