// Sets.
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <string>
#include <vector>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/common/collection_scan.h"
#include "server/commands/data/common/long_read.h"
#include "server/commands/data/common/member_filter.h"
#include "server/commands/data/common/random_elements.h"

namespace capstan {
namespace {

constexpr ElementKind kMember = ElementKind::kMember;

using Members = std::vector<std::string_view>;

// --- one set

Outcome sadd(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.eval().collections().expect(key, call.args.subspan(2));
  absl::InlinedVector<Element, 8> fresh;
  for (const std::string_view member : call.args.subspan(2)) {
    if (!call.eval().collections().element(key, member)) fresh.push_back({member, {}});
  }
  const uint64_t added = fresh.empty() ? 0 : call.eval().collections().put(key, kMember, fresh);
  if (added > 0) call.eval().notifier().notify(EventClass::kSet, "sadd", key);
  call.reply().integer(static_cast<int64_t>(added));
  return Outcome::kDone;
}

Outcome srem(Call& call, const KeyRef& key, uint64_t /*size*/) {
  return take_named_elements(call, key, kMember, "srem");
}

Outcome smismember(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.eval().collections().expect(key, call.args.subspan(2));
  call.reply().array(call.args.size() - 2);
  for (const std::string_view member : call.args.subspan(2)) {
    call.reply().integer(call.eval().collections().element(key, member).has_value());
  }
  return Outcome::kDone;
}

Outcome smove(Call& call) {
  const KeyRef from = call.key(1), to = call.key(2);
  const std::string_view member = call.args[3];
  const Lookup source = call.eval().collections().find(from, kMember).lookup;
  if (source == Lookup::kMissing) {
    call.reply().integer(0);
    return Outcome::kDone;
  }
  if (source == Lookup::kWrongType) return reply_wrong_type(call);
  const Lookup target = call.eval().collections().find(to, kMember).lookup;
  if (target == Lookup::kWrongType) return reply_wrong_type(call);
  const bool there = call.eval().collections().element(from, member).has_value();
  if (there && from.name != to.name) {
    const bool had = call.eval().collections().element(to, member).has_value();
    take_elements(call, from, kMember, std::span(&member, 1), "srem");
    const Element element{member, {}};
    if (!had) {
      call.eval().collections().put(to, kMember, std::span(&element, 1));
      call.eval().notifier().notify(EventClass::kSet, "sadd", to);
    }
  }
  call.reply().integer(there);
  return Outcome::kDone;
}

void reply_members(Call& call, const KeyRef& key) {
  call.eval().collections().for_each(key, [&](const Element& element) { call.reply().bulk(element.id); });
}

Outcome smembers(Call& call, const KeyRef& key, uint64_t size) {
  const auto head = [&] { call.reply().set(size); };
  return reply_elements(call, key, {.count = size}, head,
                        [&](const Element& element) { call.reply().bulk(element.id); });
}

// --- random members

Outcome spop_one(Call& call, const KeyRef& key, uint64_t size) {
  if (size == 0) {
    call.reply().null();
    return Outcome::kDone;
  }
  const Element element = call.eval().collections().at(key, call.eval().random().below(size));
  const std::string_view member = call.eval().keep(element.id);
  call.reply().bulk(member);
  take_elements(call, key, kMember, std::span(&member, 1), "spop");
  return Outcome::kDone;
}

Outcome spop(Call& call) {
  if (call.args.size() > 3) return reply_syntax_error(call);
  int64_t count = 1;
  if (call.args.size() == 3) {
    const std::optional<int64_t> read = resp::parse_integer(call.args[2]);
    if (!read || *read < 0) return reply_error(call, "ERR value is out of range, must be positive");
    count = *read;
  }
  const KeyRef key = call.key(1);
  const CollectionRead set = call.eval().collections().find(key, kMember);
  if (set.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const uint64_t size = set.size;
  if (call.args.size() == 2) return spop_one(call, key, size);
  const uint64_t taken = std::min<uint64_t>(static_cast<uint64_t>(count), size);
  const auto select = [&](Slice slice, ElementVisitor visit) { for_each_drawn(call, key, size, taken, slice, visit); };
  const auto write_head = [&] { call.reply().set(taken); };
  const auto write = [&](const Element& element) { call.reply().bulk(element.id); };
  if (const auto outcome = pop_in_slices(call, {key, kMember, "spop", size, taken}, select, write_head, write))
    return *outcome;
  write_head();
  if (taken == size) {
    reply_members(call, key);
    if (size > 0) {
      call.eval().keys().remove(key);
      call.eval().notifier().notify(EventClass::kSet, "spop", key);
      call.eval().notifier().notify(EventClass::kGeneric, "del", key);
    }
    return Outcome::kDone;
  }
  Members gone;
  for (const uint64_t rank : draw_ranks(call, taken, size)) {
    gone.push_back(call.eval().keep(call.eval().collections().at(key, rank).id));
    call.reply().bulk(gone.back());
  }
  if (!gone.empty()) take_elements(call, key, kMember, gone, "spop");
  return Outcome::kDone;
}

Outcome srandmember(Call& call) {
  if (call.args.size() > 3) return reply_syntax_error(call);
  if (call.args.size() == 2) return on_collection<kMember, reply_drawn_element>(call);
  const std::optional<int64_t> count = draw_count_argument(call);
  if (!count) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kMember);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  return reply_drawn_elements(call, key, size, *count, 1,
                              [&](const Element& element) { call.reply().bulk(element.id); });
}

// --- several sets

enum class Operation : uint8_t { kUnion, kIntersection, kDifference };

// The sets args[first, last); of an intersection, the smallest comes first. nullopt: refused, `outcome` says how.
std::optional<SlicedInput> read_sets(Call& call, Operation operation, size_t first, size_t last, Outcome& outcome) {
  SlicedInput input;
  auto& sets = input.sources;
  for (size_t i = first; i < last; ++i) {
    const KeyRef key = call.key(i);
    const CollectionRead read = call.eval().collections().find(key, kMember);
    if (read.lookup == Lookup::kWrongType) {
      outcome = reply_wrong_type(call);
      return std::nullopt;
    }
    sets.push_back({key, read.size});
    input.work += read.size;
    if (operation == Operation::kIntersection && read.size < sets.front().size) std::swap(sets.front(), sets.back());
  }
  if (operation != Operation::kUnion) input.work = sets.front().size * sets.size();
  return input;
}

// The members of the first set that all others have, or that none has. Stops at `limit` members, unless that is 0.
Members filter_first(Call& call, const SlicedInput& input, Slice slice, bool in_others, uint64_t limit = 0) {
  Members candidates;
  for_each_in_slice(call, input.sources.front().key, slice,
                    [&](const Element& element) { candidates.push_back(call.eval().keep(element.id)); });
  using Source = SlicedInput::Source;
  absl::InlinedVector<Source, 4> others(input.sources.begin() + 1, input.sources.end());
  std::ranges::sort(others, {}, &Source::size);
  const auto ignore = [](std::string_view, const Source&, const Element&) {};
  MemberFilter{std::span<const Source>(others), in_others, std::identity(), ignore}.apply(call, candidates, limit);
  return candidates;
}

Members unite(Call& call, const SlicedInput& input, Slice slice) {
  constexpr uint64_t kMaxReserved = 4096;  // the memory limit has not been checked yet
  const uint64_t expected = std::min(input.work / slice.count, kMaxReserved);
  absl::flat_hash_set<std::string_view, MemberHash> seen;
  seen.reserve(expected);
  Members found;
  found.reserve(expected);
  for (const SlicedInput::Source& set : input.sources) {
    for_each_in_slice(call, set.key, slice, [&](const Element& element) {
      seen.lazy_emplace(element.id,
                        [&](const auto& construct) { construct(found.emplace_back(call.eval().keep(element.id))); });
    });
  }
  return found;
}

Members combine(Call& call, Operation operation, const SlicedInput& input, Slice slice) {
  if (operation == Operation::kUnion) return unite(call, input, slice);
  return filter_first(call, input, slice, operation == Operation::kIntersection);
}

template <Operation operation>
Outcome reply_combined(Call& call) {
  Outcome outcome = Outcome::kDone;
  const std::optional<SlicedInput> input = read_sets(call, operation, 1, call.args.size(), outcome);
  if (!input) return outcome;
  SlicedCommand* const command = SlicedCommand::resume(call, *input);
  if (command != nullptr && !command->is_ready()) return command->pause(call);
  const Members members = combine(call, operation, *input, command != nullptr ? command->take_slice() : Slice());
  const auto write = [&] {
    for (const std::string_view member : members) call.reply().bulk(member);
  };
  if (command == nullptr) {
    call.reply().set(members.size());
    write();
    return Outcome::kDone;
  }
  auto& reply = command->result<SlicedReply>();
  reply.items += members.size();
  if (reply.append(call, write) && command->has_slices()) return command->pause(call);
  command->finish(call);
  call.reply().set(reply.items);
  reply.send(call);
  return Outcome::kDone;
}

template <Operation operation>
Outcome store_combined(Call& call) {
  Outcome outcome = Outcome::kDone;
  const std::optional<SlicedInput> input = read_sets(call, operation, 2, call.args.size(), outcome);
  if (!input) return outcome;
  for (size_t i = 2; i < call.args.size(); ++i) call.eval().keys().notify_if_missing(call.key(i));
  return store_result(call, *input, call.key(1), kMember, call.spec->name, [&](Slice slice) {
    const Members members = combine(call, operation, *input, slice);
    std::vector<Element> elements;
    elements.reserve(members.size());
    for (const std::string_view member : members) elements.push_back({member, {}});
    return elements;
  });
}

Outcome sintercard(Call& call) {
  const int64_t count = resp::parse_integer(call.args[1]).value_or(0);
  if (count <= 0) return reply_error(call, "ERR numkeys should be greater than 0");
  constexpr size_t kFirstKey = 2;
  if (static_cast<uint64_t>(count) > call.args.size() - kFirstKey) {
    return reply_error(call, "ERR Number of keys can't be greater than number of args");
  }
  const size_t last = kFirstKey + static_cast<size_t>(count);
  const std::optional<uint64_t> limit = limit_argument(call, last);
  if (!limit) return Outcome::kDone;
  Outcome outcome = Outcome::kDone;
  const std::optional<SlicedInput> input = read_sets(call, Operation::kIntersection, kFirstKey, last, outcome);
  if (!input) return outcome;
  return reply_sliced_count(call, *input, *limit,
                            [&](Slice slice) { return filter_first(call, *input, slice, true, *limit).size(); });
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "set", .group = "set", .elements = ElementKind::kMember};

constexpr CommandSpec kCommands[] = {
    {.name = "sadd",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = on_collection<kMember, sadd>,
     .key_use = "RW INSERT",
     .since = "1.0.0",
     .complexity = "O(1) per member",
     .summary = "Adds members to a set, and replies how many were not there",
     .syntax = "<key:key> <member:string>…"},
    {.name = "scard",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = on_collection<kMember, reply_size>,
     .key_use = "RO",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Number of a set's members",
     .syntax = "<key:key>"},
    {.name = "sdiff",
     .arity = -2,
     .flags = kReadonly,
     .keys = {1, -1, 1},
     .run = reply_combined<Operation::kDifference>,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N) for N members in all",
     .summary = "What the first set has and the others do not",
     .syntax = "<key:key>…",
     .tips = "nondeterministic_output_order"},
    {.name = "sdiffstore",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .keys = {1, -1, 1},
     .run = store_combined<Operation::kDifference>,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N) for N members in all",
     .summary = "Stores what the first set has and the others do not",
     .syntax = "<destination:key> <key:key>…"},
    {.name = "sinter",
     .arity = -2,
     .flags = kReadonly,
     .keys = {1, -1, 1},
     .run = reply_combined<Operation::kIntersection>,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N * M) for the smallest of M sets, with N members",
     .summary = "What all sets have",
     .syntax = "<key:key>…",
     .tips = "nondeterministic_output_order"},
    {.name = "sintercard",
     .arity = -3,
     .flags = kReadonly | kMovableKeys,
     .keys = {.numkeys = 1},
     .run = sintercard,
     .key_use = "RO ACCESS",
     .since = "7.0.0",
     .complexity = "O(N * M) for the smallest of M sets, with N members",
     .summary = "How many members all sets have, or whether so many",
     .syntax = "<numkeys:integer> <key:key>… [LIMIT <limit:integer>]"},
    {.name = "sinterstore",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .keys = {1, -1, 1},
     .run = store_combined<Operation::kIntersection>,
     .key_use = "RW UPDATE; RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N * M) for the smallest of M sets, with N members",
     .summary = "Stores what all sets have",
     .syntax = "<destination:key> <key:key>…"},
    {.name = "sismember",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = on_collection<kMember, reply_whether_there>,
     .key_use = "RO",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Whether a set has a member",
     .syntax = "<key:key> <member:string>"},
    {.name = "smembers",
     .arity = 2,
     .flags = kReadonly,
     .run = on_collection<kMember, smembers>,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N) for N members",
     .summary = "All members of a set",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output_order"},
    {.name = "smismember",
     .arity = -3,
     .flags = kReadonly | kFast,
     .run = on_collection<kMember, smismember>,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .complexity = "O(1) per member",
     .summary = "Which of the members a set has",
     .syntax = "<key:key> <member:string>…"},
    {.name = "smove",
     .arity = 4,
     .flags = kWrite | kFast | kMayGrow,
     .traits = kMovesElement,
     .keys = {1, 2, 1},
     .run = smove,
     .key_use = "RW ACCESS DELETE; RW INSERT",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Moves a member from one set to another",
     .syntax = "<source:key> <destination:key> <member:string>"},
    {.name = "spop",
     .arity = -2,
     .flags = kWrite | kFast,
     .run = spop,
     .key_use = "RW ACCESS DELETE",
     .since = "1.0.0",
     .complexity = "O(1) per member",
     .summary = "Removes and replies random members of a set",
     .syntax = "<key:key> [<count:integer>]",
     .tips = "nondeterministic_output"},
    {.name = "srandmember",
     .arity = -2,
     .flags = kReadonly,
     .run = srandmember,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(1) per member",
     .summary = "Replies random members of a set",
     .syntax = "<key:key> [<count:integer>]",
     .tips = "nondeterministic_output"},
    {.name = "srem",
     .arity = -3,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = on_collection<kMember, srem>,
     .key_use = "RW DELETE",
     .since = "1.0.0",
     .complexity = "O(1) per member",
     .summary = "Removes members from a set, and replies how many were there",
     .syntax = "<key:key> <member:string>…"},
    {.name = "sscan",
     .arity = -3,
     .flags = kReadonly,
     .run = scan_collection<kMember>,
     .key_use = "RO ACCESS",
     .since = "2.8.0",
     .complexity = "O(COUNT) for a call, O(N) for all N members",
     .summary = "Lists a set's members piece by piece",
     .syntax = kCollectionScanSyntax,
     .tips = "nondeterministic_output"},
    {.name = "sunion",
     .arity = -2,
     .flags = kReadonly,
     .keys = {1, -1, 1},
     .run = reply_combined<Operation::kUnion>,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N) for N members in all",
     .summary = "What any of the sets has",
     .syntax = "<key:key>…",
     .tips = "nondeterministic_output_order"},
    {.name = "sunionstore",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .keys = {1, -1, 1},
     .run = store_combined<Operation::kUnion>,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N) for N members in all",
     .summary = "Stores what any of the sets has",
     .syntax = "<destination:key> <key:key>…"},
};

}  // namespace

CommandFamily set_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
