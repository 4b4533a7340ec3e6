// Lists: pushing, popping and moving at their ends.
#include "server/commands/data/lists/list_ends.h"

#include <absl/container/inlined_vector.h>

#include <algorithm>

#include "quorum/model/position.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/collection.h"

namespace capstan {

namespace {

constexpr std::string_view push_event(ListEnd end) { return end == ListEnd::kLeft ? "lpush" : "rpush"; }
constexpr std::string_view pop_event(ListEnd end) { return end == ListEnd::kLeft ? "lpop" : "rpop"; }

uint64_t rank_at(ListEnd end, uint64_t size) { return end == ListEnd::kLeft ? 0 : size - 1; }

// As pop_elements(), after `write_head`. It takes several runs if they are many.
Outcome pop_several(Call& call, const KeyRef& key, uint64_t size, ListEnd end, uint64_t count,
                    absl::FunctionRef<void()> write_head) {
  const auto select = [&](Slice slice, ElementVisitor visit) {
    for_each_of_run(call, key, {rank_at(end, size), count, end == ListEnd::kRight}, slice, visit);
  };
  const auto write = [&](const Element& element) { call.reply().bulk(element.value); };
  if (const auto outcome =
          pop_in_slices(call, {key, kPosition, pop_event(end), size, count}, select, write_head, write))
    return *outcome;
  write_head();
  if (count > 0) pop_elements(call, key, size, end, count);
  return Outcome::kDone;
}

}  // namespace

// --- what others share

std::string new_position(Call& call, const KeyRef& key, uint64_t size, uint64_t rank) {
  const LogId log = call.eval().log();
  if (size == 0) return position_of(log, first_position());
  if (rank == 0) return position_of(log, position_before(call.eval().collections().at(key, 0).id));
  const std::string low(call.eval().collections().at(key, rank - 1).id);
  if (rank == size) return position_of(log, position_after(low));
  return position_of(log, position_between(low, call.eval().collections().at(key, rank).id));
}

void push_elements(Call& call, const KeyRef& key, uint64_t size, ListEnd end,
                   std::span<const std::string_view> values) {
  const LogId log = call.eval().log();
  absl::InlinedVector<Element, 4> fresh;
  fresh.reserve(values.size());
  std::string position = new_position(call, key, size, end == ListEnd::kLeft ? 0 : size);
  for (const std::string_view value : values) {
    if (!fresh.empty()) {
      position = position_of(log, end == ListEnd::kLeft ? position_before(position) : position_after(position));
    }
    fresh.push_back({call.eval().keep(position), value});
  }
  call.eval().collections().put(key, kPosition, fresh);
}

void pop_elements(Call& call, const KeyRef& key, uint64_t size, ListEnd end, uint64_t count) {
  absl::InlinedVector<std::string_view, 4> ids;
  const auto pop = [&](const Element& element) {
    call.reply().bulk(element.value);
    ids.push_back(call.eval().keep(element.id));
    return ids.size() < count;
  };
  call.eval().collections().walk(key, rank_at(end, size), end == ListEnd::kRight && count > 1, pop);
  take_elements(call, key, kPosition, ids, pop_event(end));
}

std::optional<ListEnd> parse_list_end(std::string_view word) {
  if (same_word(word, "left")) return ListEnd::kLeft;
  if (same_word(word, "right")) return ListEnd::kRight;
  return std::nullopt;
}

Lookup move_element(Call& call, ListEnd from, ListEnd to) {
  const KeyRef source = call.key(1), target = call.key(2);
  const auto [found, source_size] = call.eval().collections().find(source, kPosition);
  if (found != Lookup::kFound) return found;
  const auto [usable, target_size] = call.eval().collections().find(target, kPosition);
  if (usable == Lookup::kWrongType) return usable;
  const Element moved = call.eval().collections().at(source, rank_at(from, source_size));
  const std::string_view id = call.eval().keep(moved.id), value = call.eval().keep(moved.value);
  call.reply().bulk(value);
  if (source.name == target.name) {
    const std::string position = new_position(call, source, source_size, to == ListEnd::kLeft ? 0 : source_size);
    call.eval().collections().replace(source, kPosition, id, {call.eval().keep(position), value});
    call.eval().notifier().notify(EventClass::kList, push_event(to), source);
    call.eval().notifier().notify(EventClass::kList, pop_event(from), source);
    return Lookup::kFound;
  }
  push_elements(call, target, target_size, to, std::span(&value, 1));
  call.eval().notifier().notify(EventClass::kList, push_event(to), target);
  take_elements(call, source, kPosition, std::span(&id, 1), pop_event(from));
  return Lookup::kFound;
}

Popped pop_first_list(Call& call, std::span<const std::string_view> keys, ListEnd end, uint64_t count) {
  for (const std::string_view name : keys) {
    const KeyRef key(call.database, name);
    const auto [lookup, size] = call.eval().collections().find(key, kPosition);
    if (lookup == Lookup::kMissing) continue;
    if (lookup != Lookup::kFound) return {lookup};
    const uint64_t taken = std::min(count, size);
    const auto write_head = [&] {
      call.reply().array(2);
      call.reply().bulk(name);
      call.reply().array(taken);
    };
    return {lookup, pop_several(call, key, size, end, taken, write_head)};
  }
  return {};
}

namespace {

// --- the commands

template <ListEnd end, bool make>
Outcome push(Call& call, const KeyRef& key, uint64_t size) {
  const std::span<const std::string_view> values = call.args.subspan(2);
  if (size == 0 && !make) {
    call.reply().integer(0);
    return Outcome::kDone;
  }
  push_elements(call, key, size, end, values);
  call.eval().notifier().notify(EventClass::kList, push_event(end), key);
  call.reply().integer(static_cast<int64_t>(size + values.size()));
  return Outcome::kDone;
}

template <ListEnd end>
Outcome pop(Call& call) {
  if (call.args.size() > 3) return reply_wrong_arity(call, *call.spec);
  const bool counted = call.args.size() == 3;
  const std::optional<int64_t> count = counted ? resp::parse_integer(call.args[2]) : 1;
  if (!count || *count < 0) return reply_error(call, "ERR value is out of range, must be positive");
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kPosition);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (size == 0) {
    counted ? call.reply().null_array() : call.reply().null();
    return Outcome::kDone;
  }
  const uint64_t taken = std::min<uint64_t>(static_cast<uint64_t>(*count), size);
  if (counted) return pop_several(call, key, size, end, taken, [&] { call.reply().array(taken); });
  pop_elements(call, key, size, end, 1);
  return Outcome::kDone;
}

Outcome reply_moved(Call& call, ListEnd from, ListEnd to) {
  const Lookup lookup = move_element(call, from, to);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (lookup == Lookup::kMissing) call.reply().null();
  return Outcome::kDone;
}

Outcome lmove(Call& call) {
  const std::optional<ListEnd> from = parse_list_end(call.args[3]), to = parse_list_end(call.args[4]);
  return from && to ? reply_moved(call, *from, *to) : reply_syntax_error(call);
}

Outcome lmpop(Call& call) {
  const std::optional<MultiplePop> pop = multiple_pop_arguments(call, 1, "left", "right");
  if (!pop) return Outcome::kDone;
  const auto [lookup, outcome] = pop_first_list(call, pop->keys, end_of_list(*pop), pop->count);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (lookup == Lookup::kMissing) call.reply().null_array();
  return outcome;
}

Outcome rpoplpush(Call& call) { return reply_moved(call, ListEnd::kRight, ListEnd::kLeft); }

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "list",
                                       .group = "list",
                                       .complexity = "O(1) per element",
                                       .elements = ElementKind::kPosition};

constexpr CommandSpec kCommands[] = {
    {.name = "lmove",
     .arity = 5,
     .flags = kWrite | kDenyOom,
     .traits = kMovesElement,
     .keys = {1, 2, 1},
     .run = lmove,
     .key_use = "RW ACCESS DELETE; RW INSERT",
     .since = "6.2.0",
     .complexity = "O(1)",
     .summary = "Moves an element from an end of one list to an end of another",
     .syntax = "<source:key> <destination:key> (LEFT|RIGHT) (LEFT|RIGHT)"},
    {.name = "lmpop",
     .arity = -4,
     .flags = kWrite | kMovableKeys,
     .traits = kPopsFirstKey,
     .keys = {.numkeys = 1},
     .run = lmpop,
     .key_use = "RW ACCESS DELETE",
     .since = "7.0.0",
     .complexity = "O(N + M) for N keys and M elements",
     .summary = "Removes and replies elements from an end of the first list",
     .syntax = "<numkeys:integer> <key:key>… (LEFT|RIGHT) [COUNT <count:integer>]"},
    {.name = "lpop",
     .arity = -2,
     .flags = kWrite | kFast,
     .run = pop<ListEnd::kLeft>,
     .key_use = "RW ACCESS DELETE",
     .since = "1.0.0",
     .summary = "Removes and replies the first elements of a list",
     .syntax = "<key:key> [<count:integer>]"},
    {.name = "lpush",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = on_collection<kPosition, push<ListEnd::kLeft, true>>,
     .key_use = "RW INSERT",
     .since = "1.0.0",
     .summary = "Puts elements before a list's first one, one after the other",
     .syntax = "<key:key> <element:string>…"},
    {.name = "lpushx",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .run = on_collection<kPosition, push<ListEnd::kLeft, false>>,
     .key_use = "RW INSERT",
     .since = "2.2.0",
     .summary = "LPUSH to a list that exists",
     .syntax = "<key:key> <element:string>…"},
    {.name = "rpop",
     .arity = -2,
     .flags = kWrite | kFast,
     .run = pop<ListEnd::kRight>,
     .key_use = "RW ACCESS DELETE",
     .since = "1.0.0",
     .summary = "Removes and replies the last elements of a list, the last one first",
     .syntax = "<key:key> [<count:integer>]"},
    {.name = "rpoplpush",
     .arity = 3,
     .flags = kWrite | kDenyOom,
     .traits = kMovesElement,
     .keys = {1, 2, 1},
     .run = rpoplpush,
     .key_use = "RW ACCESS DELETE; RW INSERT",
     .since = "1.2.0",
     .complexity = "O(1)",
     .summary = "Moves the last element of a list before another's first one",
     .syntax = "<source:key> <destination:key>"},
    {.name = "rpush",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = on_collection<kPosition, push<ListEnd::kRight, true>>,
     .key_use = "RW INSERT",
     .since = "1.0.0",
     .summary = "Puts elements behind a list's last one",
     .syntax = "<key:key> <element:string>…"},
    {.name = "rpushx",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .run = on_collection<kPosition, push<ListEnd::kRight, false>>,
     .key_use = "RW INSERT",
     .since = "2.2.0",
     .summary = "RPUSH to a list that exists",
     .syntax = "<key:key> <element:string>…"},
};

}  // namespace

CommandFamily list_end_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
