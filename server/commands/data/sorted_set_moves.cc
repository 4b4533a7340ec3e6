#include "server/commands/data/sorted_set_moves.h"

#include <algorithm>

#include "server/commands/data/arguments.h"
#include "server/commands/data/sorted_set.h"

namespace capstan {
namespace {

constexpr ElementKind kScore = ElementKind::kScore;

// Shows the members on their way out. Precondition: 0 < count <= size.
template <typename Show>
void pop(Call& call, const KeyRef& key, uint64_t size, End end, uint64_t count, Show show) {
  const bool highest = end == End::kHighest;
  absl::InlinedVector<std::string_view, 4> gone;
  call.eval().walk_elements(key, highest ? size - 1 : 0, highest, [&](const Element& element) {
    gone.push_back(call.eval().keep(element.id));
    show(ScoredMember{element.id, score_of(element)});
    return gone.size() < count;
  });
  take_elements(call, key, kScore, gone, highest ? "zpopmax" : "zpopmin");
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
  const auto [lookup, size] = call.eval().collection(key, kScore);
  if (!is_usable(lookup)) return refuse(call, lookup);
  const uint64_t taken = std::min(static_cast<uint64_t>(*count), size);
  if (!counted && taken == 1) {
    call.reply().array(2);
    pop(call, key, size, end, 1, [&](const ScoredMember& member) { reply_pair(call, member); });
    return Outcome::kDone;
  }
  begin_members(call, taken, true);
  if (taken > 0) {
    pop(call, key, size, end, taken, [&](const ScoredMember& member) { reply_member(call, member, true); });
  }
  return Outcome::kDone;
}

Outcome zmpop(Call& call) {
  const std::optional<MultiplePop> wanted = multiple_pop_arguments(call, 1, "min", "max");
  if (!wanted) return Outcome::kDone;
  const Lookup lookup = pop_from_first(call, wanted->keys, end_of(*wanted), wanted->count, PopReply::kSeveral);
  if (!is_usable(lookup)) return refuse(call, lookup);
  if (lookup == Lookup::kMissing) call.reply().null_array();
  return Outcome::kDone;
}

constexpr KeyPositions kFirst = {1, 1, 1};

constexpr CommandSpec kCommands[] = {
    collection_row("sorted-set", "zmpop", -4, kWrite | kMovableKeys, {.numkeys = 1}, zmpop, "RW ACCESS DELETE", "7.0.0",
                   "O(K) + O(M log N) for K keys and M members that are taken",
                   "Removes and replies the lowest or highest members of the first sorted set that has some",
                   "<numkeys:integer> <key:key>… (MIN|MAX) [COUNT <count:integer>]"),
    collection_row("sorted-set", "zpopmax", -2, kWrite | kFast, kFirst, zpop<End::kHighest>, "RW ACCESS DELETE",
                   "5.0.0", "O(log N) per member", "Removes and replies the members with the highest scores",
                   "<key:key> [<count:integer>]"),
    collection_row("sorted-set", "zpopmin", -2, kWrite | kFast, kFirst, zpop<End::kLowest>, "RW ACCESS DELETE", "5.0.0",
                   "O(log N) per member", "Removes and replies the members with the lowest scores",
                   "<key:key> [<count:integer>]"),
};

}  // namespace

Lookup pop_from_first(Call& call, std::span<const std::string_view> keys, End end, uint64_t count, PopReply shape) {
  for (const std::string_view name : keys) {
    const KeyRef key(call.database, name);
    const auto [lookup, size] = call.eval().collection(key, kScore);
    if (lookup == Lookup::kMissing) continue;
    if (lookup != Lookup::kFound) return lookup;
    const uint64_t taken = std::min(count, size);
    const bool several = shape == PopReply::kSeveral;
    call.reply().array(several ? 2 : 3);
    call.reply().bulk(name);
    if (several) call.reply().array(taken);
    pop(call, key, size, end, taken, [&](const ScoredMember& member) {
      if (several) call.reply().array(2);
      reply_pair(call, member);
    });
    return lookup;
  }
  return Lookup::kMissing;
}

std::span<const CommandSpec> sorted_set_move_commands() { return kCommands; }

}  // namespace capstan
