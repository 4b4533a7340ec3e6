#include "server/commands/data/sorted_sets/sorted_set_moves.h"

#include <algorithm>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/sorted_sets/sorted_set.h"

namespace capstan {
namespace {

// Replies `write_head` and then `show` of each member. It takes several runs if they are many. Precondition: count <=
// size.
template <typename Show>
Outcome pop(Call& call, const KeyRef& key, uint64_t size, End end, uint64_t count, absl::FunctionRef<void()> write_head,
            Show show) {
  const bool highest = end == End::kHighest;
  const std::string_view event = highest ? "zpopmax" : "zpopmin";
  const auto select = [&](Slice slice, ElementVisitor visit) {
    for_each_of_run(call, key, {highest ? size - 1 : 0, count, highest}, slice, visit);
  };
  const auto write = [&](const Element& element) { show(ScoredMember{element.id, score_of(element)}); };
  if (const auto outcome = pop_in_slices(call, {key, kScore, event, size, count}, select, write_head, write))
    return *outcome;
  write_head();
  absl::InlinedVector<std::string_view, 4> gone;
  select({}, [&](const Element& element) {
    gone.push_back(call.eval().keep(element.id));
    write(element);
  });
  if (count > 0) take_elements(call, key, kScore, gone, event);
  return Outcome::kDone;
}

void reply_pair(Call& call, const ScoredMember& member) {
  call.reply().bulk(member.member);
  call.reply().real(member.score);
}

template <End end>
Outcome zpop(Call& call) {
  if (call.args.size() > 3) return reply_syntax_error(call);
  const bool counted = call.args.size() == 3;
  const std::optional<int64_t> count = counted ? resp::parse_integer(call.args[2]) : 1;
  if (!count || *count < 0) return reply_error(call, "ERR value is out of range, must be positive");
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kScore);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const uint64_t taken = std::min(static_cast<uint64_t>(*count), size);
  if (!counted && taken == 1) {
    return pop(
        call, key, size, end, 1, [&] { call.reply().array(2); },
        [&](const ScoredMember& member) { reply_pair(call, member); });
  }
  return pop(
      call, key, size, end, taken, [&] { begin_members(call, taken, true); },
      [&](const ScoredMember& member) { reply_member(call, member, true); });
}

Outcome zmpop(Call& call) {
  const std::optional<MultiplePop> wanted = multiple_pop_arguments(call, 1, "min", "max");
  if (!wanted) return Outcome::kDone;
  const auto [lookup, outcome] = pop_from_first(call, wanted->keys, end_of(*wanted), wanted->count, PopReply::kSeveral);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (lookup == Lookup::kMissing) call.reply().null_array();
  return outcome;
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "sortedset",
                                       .group = "sorted-set",
                                       .complexity = "O(log N) per member",
                                       .elements = ElementKind::kScore};

constexpr CommandSpec kCommands[] = {
    {.name = "zmpop",
     .arity = -4,
     .flags = kWrite | kMovableKeys,
     .traits = kPopsFirstKey,
     .keys = {.numkeys = 1},
     .run = zmpop,
     .key_use = "RW ACCESS DELETE",
     .since = "7.0.0",
     .complexity = "O(K) + O(M log N) for K keys and M members that are taken",
     .summary = "Removes and replies the lowest or highest members of the first sorted set that has some",
     .syntax = "<numkeys:integer> <key:key>… (MIN|MAX) [COUNT <count:integer>]"},
    {.name = "zpopmax",
     .arity = -2,
     .flags = kWrite | kFast,
     .run = zpop<End::kHighest>,
     .key_use = "RW ACCESS DELETE",
     .since = "5.0.0",
     .summary = "Removes and replies the members with the highest scores",
     .syntax = "<key:key> [<count:integer>]"},
    {.name = "zpopmin",
     .arity = -2,
     .flags = kWrite | kFast,
     .run = zpop<End::kLowest>,
     .key_use = "RW ACCESS DELETE",
     .since = "5.0.0",
     .summary = "Removes and replies the members with the lowest scores",
     .syntax = "<key:key> [<count:integer>]"},
};

}  // namespace

Popped pop_from_first(Call& call, std::span<const std::string_view> keys, End end, uint64_t count, PopReply shape) {
  for (const std::string_view name : keys) {
    const KeyRef key(call.database, name);
    const auto [lookup, size] = call.eval().collections().find(key, kScore);
    if (lookup == Lookup::kMissing) continue;
    if (lookup != Lookup::kFound) return {lookup};
    const uint64_t taken = std::min(count, size);
    const bool several = shape == PopReply::kSeveral;
    const auto write_head = [&] {
      call.reply().array(several ? 2 : 3);
      call.reply().bulk(name);
      if (several) call.reply().array(taken);
    };
    const auto show = [&](const ScoredMember& member) {
      if (several) call.reply().array(2);
      reply_pair(call, member);
    };
    return {lookup, pop(call, key, size, end, taken, write_head, show)};
  }
  return {};
}

CommandFamily sorted_set_move_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
