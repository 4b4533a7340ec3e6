// Commands that take elements out of lists and sorted sets, and wait where there are none
// (server/execution/blocking/blocking_queue.h).
#include <algorithm>
#include <cmath>
#include <memory>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/lists/list_ends.h"
#include "server/commands/data/sorted_sets/sorted_set_moves.h"

namespace capstan {
namespace {

// Seconds, in ms; 0: no end. nullopt: refused, the error is replied.
std::optional<int64_t> timeout_argument(Call& call, size_t index) {
  const std::optional<long double> seconds = resp::parse_long_double(call.args[index]);
  if (!seconds) {
    reply_error(call, "ERR timeout is not a float or out of range");
    return std::nullopt;
  }
  const long double ms = std::ceil(*seconds * 1000);
  if (ms >= 0 && ms < 0x1p63L) return static_cast<int64_t>(ms);
  reply_error(call, "ERR timeout is negative");  // redis-server says so of one that is too long, too
  return std::nullopt;
}

// Calls take(index) for one of the keys args[first, first + keys) after the other, until it has found elements. If it
// has not, the command waits.
template <typename Take>
Outcome take_or_wait(Call& call, size_t first, size_t keys, size_t timeout_index, Take take) {
  const std::optional<int64_t> timeout_ms = timeout_argument(call, timeout_index);
  if (!timeout_ms) return Outcome::kDone;
  Awaited* awaited = call.state == nullptr ? nullptr : dynamic_cast<Awaited*>(call.state->get());
  for (size_t i = first; i < first + keys; ++i) {
    if (awaited && awaited->woken_by && *awaited->woken_by != call.args[i]) continue;
    const auto [lookup, outcome] = Popped{take(i)};
    if (lookup == Lookup::kFound) return outcome;
    if (lookup == Lookup::kMissing || (awaited && lookup == Lookup::kWrongType)) continue;
    return reply_wrong_type(call);
  }
  if (call.state == nullptr) {
    call.reply().null_array();
    return Outcome::kDone;
  }
  if (!awaited) {
    *call.state = std::make_unique<Awaited>();
    awaited = static_cast<Awaited*>(call.state->get());
  }
  awaited->first_key = first;
  awaited->keys = keys;
  awaited->timeout_ms = *timeout_ms;
  return Outcome::kBlock;
}

// --- lists

template <ListEnd end>
Outcome pop_list(Call& call) {
  return take_or_wait(call, 1, call.args.size() - 2, call.args.size() - 1, [&](size_t index) {
    const KeyRef key = call.key(index);
    const auto [lookup, size] = call.eval().collections().find(key, ElementKind::kPosition);
    if (lookup != Lookup::kFound) return lookup;
    call.reply().array(2);
    call.reply().bulk(key.name);
    pop_elements(call, key, size, end, 1);
    return lookup;
  });
}

Outcome blmpop(Call& call) {
  const std::optional<MultiplePop> pop = multiple_pop_arguments(call, 2, "left", "right");
  if (!pop) return Outcome::kDone;
  return take_or_wait(call, 3, pop->keys.size(), 1, [&](size_t index) {
    return pop_first_list(call, call.args.subspan(index, 1), end_of_list(*pop), pop->count);
  });
}

Outcome move_or_wait(Call& call, ListEnd from, ListEnd to, size_t timeout_index) {
  return take_or_wait(call, 1, 1, timeout_index, [&](size_t) {
    const Lookup source = call.eval().collections().find(call.key(1), ElementKind::kPosition).lookup;
    if (source == Lookup::kMissing && call.state == nullptr) {
      call.reply().null();  // as LMOVE, not as what waits
      return Lookup::kFound;
    }
    if (source != Lookup::kFound) return source;
    const Lookup moved = move_element(call, from, to);
    if (moved != Lookup::kWrongType) return moved;
    reply_wrong_type(call);  // the destination, which nobody waits for
    return Lookup::kFound;
  });
}

Outcome blmove(Call& call) {
  const std::optional<ListEnd> from = parse_list_end(call.args[3]), to = parse_list_end(call.args[4]);
  return from && to ? move_or_wait(call, *from, *to, 5) : reply_syntax_error(call);
}

Outcome brpoplpush(Call& call) { return move_or_wait(call, ListEnd::kRight, ListEnd::kLeft, 3); }

// --- sorted sets

template <End end>
Outcome pop_sorted_set(Call& call) {
  return take_or_wait(call, 1, call.args.size() - 2, call.args.size() - 1, [&](size_t index) {
    return pop_from_first(call, call.args.subspan(index, 1), end, 1, PopReply::kOne);
  });
}

Outcome bzmpop(Call& call) {
  const std::optional<MultiplePop> pop = multiple_pop_arguments(call, 2, "min", "max");
  if (!pop) return Outcome::kDone;
  return take_or_wait(call, 3, pop->keys.size(), 1, [&](size_t index) {
    return pop_from_first(call, call.args.subspan(index, 1), end_of(*pop), pop->count, PopReply::kSeveral);
  });
}

constexpr uint32_t kFlags = kWrite | kBlocking;
constexpr std::string_view kTakes = "RW ACCESS DELETE";
constexpr std::string_view kMoves = "RW ACCESS DELETE; RW INSERT";

constexpr CommandDefaults kDefaults = {.keys = {1, -2, 1},
                                       .scope = Scope::kShard,
                                       .categories = "list",
                                       .group = "list",
                                       .elements = ElementKind::kPosition};

constexpr CommandSpec kCommands[] = {
    {.name = "blmove",
     .arity = 6,
     .flags = kFlags | kDenyOom,
     .traits = kMovesElement,
     .keys = {1, 2, 1},
     .run = blmove,
     .key_use = kMoves,
     .since = "6.2.0",
     .complexity = "O(1)",
     .summary = "LMOVE that waits for an element",
     .syntax = "<source:key> <destination:key> (LEFT|RIGHT) (LEFT|RIGHT) <timeout:double>"},
    {.name = "blmpop",
     .arity = -5,
     .flags = kFlags | kMovableKeys,
     .traits = kPopsFirstKey,
     .keys = {.numkeys = 2},
     .run = blmpop,
     .key_use = kTakes,
     .since = "7.0.0",
     .complexity = "O(K) + O(M) for K keys and M elements that are taken",
     .summary = "LMPOP that waits for an element",
     .syntax = "<timeout:double> <numkeys:integer> <key:key>… (LEFT|RIGHT) [COUNT <count:integer>]"},
    {.name = "blpop",
     .arity = -3,
     .flags = kFlags,
     .traits = kPopsFirstKey,
     .run = pop_list<ListEnd::kLeft>,
     .key_use = kTakes,
     .since = "2.0.0",
     .complexity = "O(N) for N keys",
     .summary = "Removes and replies the first element of the first list that there is, or waits",
     .syntax = "<key:key>… <timeout:double>"},
    {.name = "brpop",
     .arity = -3,
     .flags = kFlags,
     .traits = kPopsFirstKey,
     .run = pop_list<ListEnd::kRight>,
     .key_use = kTakes,
     .since = "2.0.0",
     .complexity = "O(N) for N keys",
     .summary = "Removes and replies the last element of the first list that there is, or waits",
     .syntax = "<key:key>… <timeout:double>"},
    {.name = "brpoplpush",
     .arity = 4,
     .flags = kFlags | kDenyOom,
     .traits = kMovesElement,
     .keys = {1, 2, 1},
     .run = brpoplpush,
     .key_use = kMoves,
     .since = "2.2.0",
     .complexity = "O(1)",
     .summary = "RPOPLPUSH that waits for an element",
     .syntax = "<source:key> <destination:key> <timeout:double>"},
    {.name = "bzmpop",
     .arity = -5,
     .flags = kFlags | kMovableKeys,
     .traits = kPopsFirstKey,
     .keys = {.numkeys = 2},
     .run = bzmpop,
     .categories = "sortedset",
     .key_use = kTakes,
     .group = "sorted-set",
     .since = "7.0.0",
     .complexity = "O(K) + O(M log N) for K keys and M members that are taken",
     .summary = "ZMPOP that waits for a member",
     .syntax = "<timeout:double> <numkeys:integer> <key:key>… (MIN|MAX) [COUNT <count:integer>]",
     .elements = ElementKind::kScore},
    {.name = "bzpopmax",
     .arity = -3,
     .flags = kFlags | kFast,
     .traits = kPopsFirstKey,
     .run = pop_sorted_set<End::kHighest>,
     .categories = "sortedset",
     .key_use = kTakes,
     .group = "sorted-set",
     .since = "5.0.0",
     .complexity = "O(log N)",
     .summary = "ZPOPMAX of the first sorted set that there is, or waits",
     .syntax = "<key:key>… <timeout:double>",
     .elements = ElementKind::kScore},
    {.name = "bzpopmin",
     .arity = -3,
     .flags = kFlags | kFast,
     .traits = kPopsFirstKey,
     .run = pop_sorted_set<End::kLowest>,
     .categories = "sortedset",
     .key_use = kTakes,
     .group = "sorted-set",
     .since = "5.0.0",
     .complexity = "O(log N)",
     .summary = "ZPOPMIN of the first sorted set that there is, or waits",
     .syntax = "<key:key>… <timeout:double>",
     .elements = ElementKind::kScore},
};

}  // namespace

CommandFamily blocking_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
