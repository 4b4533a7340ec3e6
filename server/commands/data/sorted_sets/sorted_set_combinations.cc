// Unions, intersections and differences of sorted sets, and of sets, whose members count as scored 1.
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cmath>
#include <tuple>
#include <vector>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/member_filter.h"
#include "server/commands/data/sorted_sets/sorted_set.h"

namespace capstan {
namespace {

enum class Operation : uint8_t { kUnion, kIntersection, kDifference };

enum class Aggregate : uint8_t { kSum, kMin, kMax, kCount };

struct Source {
  KeyRef key;
  ElementKind kind = ElementKind::kScore;  // or kMember
  uint64_t size = 0;
  double weight = 1;
  bool ignores_scores = false;
};

using Sources = absl::InlinedVector<Source, 4>;
using Members = std::vector<ScoredMember>;

// --- reading

double score_in(const Source& source, const Element& element) {
  return source.weight * (source.kind == ElementKind::kMember || source.ignores_scores ? 1 : score_of(element));
}

double number_or_zero(double value) { return std::isnan(value) ? 0 : value; }

Members members_of(Call& call, const Source& source, Slice slice) {
  Members members;
  call.eval().memory().charge(source.size / slice.count * sizeof(ScoredMember));
  members.reserve(source.size / slice.count);
  for_each_in_slice(call, source.key, slice, [&](const Element& element) {
    members.push_back({call.eval().keep(element.id), number_or_zero(score_in(source, element))});
  });
  return members;
}

// --- combining

// What is no number (0 × inf) counts for nothing.
double join(Aggregate aggregate, double score, double other) {
  switch (aggregate) {
    case Aggregate::kSum:
    case Aggregate::kCount:
      return number_or_zero(score + other);
    case Aggregate::kMin:
      return other < score ? other : score;
    case Aggregate::kMax:
      return other > score ? other : score;
  }
  return score;
}

// Small ones first: the order in which scores are summed shows in their last digits.
void sort_by_size(Sources& sources) {
  std::stable_sort(sources.begin(), sources.end(), [](const Source& a, const Source& b) { return a.size < b.size; });
}

Members unite(Call& call, Sources& sources, Aggregate aggregate, Slice slice) {
  sort_by_size(sources);
  Members found;
  absl::flat_hash_map<std::string_view, size_t, MemberHash> places;
  for (const Source& source : sources) {
    for_each_in_slice(call, source.key, slice, [&](const Element& element) {
      const double score = number_or_zero(score_in(source, element));
      if (const auto place = places.find(element.id); place != places.end()) {
        double& joined = found[place->second].score;
        joined = join(aggregate, joined, score);
      } else {
        found.push_back({call.eval().keep(element.id), score});
        places.emplace(found.back().member, found.size() - 1);
      }
    });
  }
  return found;
}

// Stops at `limit` members; 0: at none.
Members intersect(Call& call, Sources& sources, Aggregate aggregate, Slice slice, uint64_t limit = 0) {
  sort_by_size(sources);
  const auto add_score = [aggregate](ScoredMember& member, const Source& source, const Element& element) {
    member.score = join(aggregate, member.score, score_in(source, element));
  };
  Members found = members_of(call, sources.front(), slice);
  MemberFilter{std::span<const Source>(sources).subspan(1), true, &ScoredMember::member, add_score}.apply(call, found,
                                                                                                          limit);
  return found;
}

Members subtract(Call& call, const Sources& sources, Slice slice) {
  const auto ignore = [](const ScoredMember&, const Source&, const Element&) {};
  Members found = members_of(call, sources.front(), slice);
  MemberFilter{std::span(sources).subspan(1), false, &ScoredMember::member, ignore}.apply(call, found, 0);
  return found;
}

Members combine(Call& call, Operation operation, Sources& sources, Aggregate aggregate, Slice slice) {
  switch (operation) {
    case Operation::kUnion:
      return unite(call, sources, aggregate, slice);
    case Operation::kIntersection:
      return intersect(call, sources, aggregate, slice);
    case Operation::kDifference:
      break;
  }
  return subtract(call, sources, slice);
}

SlicedInput input_of(Operation operation, const Sources& sources) {
  SlicedInput input;
  uint64_t candidates = sources.front().size;
  for (const Source& source : sources) {
    input.sources.push_back({source.key, source.size});
    input.work += source.size;
    if (operation == Operation::kIntersection) candidates = std::min(candidates, source.size);
  }
  if (operation != Operation::kUnion) input.work = candidates * sources.size();
  return input;
}

// --- arguments

// "numkeys key…" from args[index] on; empty: refused, `outcome` says how.
Sources read_sources(Call& call, size_t index, Outcome& outcome) {
  const std::optional<int64_t> count = integer_argument(call, index);
  if (!count) return {};
  if (*count < 1) {
    reply_error(call, "ERR at least 1 input key is needed for '" + command_full_name(*call.spec) + "' command");
    return {};
  }
  if (static_cast<uint64_t>(*count) >= call.args.size() - index) {
    reply_syntax_error(call);
    return {};
  }
  Sources sources;
  for (size_t i = index + 1; i <= index + static_cast<size_t>(*count); ++i) {
    Source source{.key = call.key(i)};
    CollectionRead read = call.eval().collections().find(source.key, source.kind);
    if (read.lookup == Lookup::kWrongType) {
      source.kind = ElementKind::kMember;
      read = call.eval().collections().find(source.key, source.kind);
    }
    if (read.lookup == Lookup::kWrongType) {
      outcome = reply_wrong_type(call);
      return {};
    }
    source.size = read.size;
    sources.push_back(source);
  }
  return sources;
}

struct Options {
  Aggregate aggregate = Aggregate::kSum;
  bool with_scores = false;
};

// The words behind WEIGHTS. False: refused, the error is replied.
bool read_weights(Call& call, size_t at, Sources& sources) {
  for (Source& source : sources) {
    const std::optional<double> weight = resp::parse_double(call.args[at++]);
    if (!weight) {
      reply_error(call, "ERR weight value is not a float");
      return false;
    }
    source.weight = *weight;
  }
  return true;
}

bool read_aggregate(std::string_view word, Aggregate& aggregate) {
  constexpr std::pair<std::string_view, Aggregate> kWords[] = {
      {"sum", Aggregate::kSum}, {"min", Aggregate::kMin}, {"max", Aggregate::kMax}, {"count", Aggregate::kCount}};
  for (const auto& [name, value] : kWords) {
    if (!same_word(word, name)) continue;
    aggregate = value;
    return true;
  }
  return false;
}

// What stands behind the keys. False: refused, the error is replied.
bool read_options(Call& call, size_t at, Operation operation, bool stores, Sources& sources, Options& options) {
  const bool weighs = operation != Operation::kDifference;
  while (at < call.args.size()) {
    const std::string_view word = call.args[at++];
    const size_t left = call.args.size() - at;
    if (weighs && same_word(word, "weights") && left >= sources.size()) {
      if (!read_weights(call, at, sources)) return false;
      at += sources.size();
    } else if (weighs && same_word(word, "aggregate") && left > 0 && read_aggregate(call.args[at], options.aggregate)) {
      for (Source& source : sources) source.ignores_scores = options.aggregate == Aggregate::kCount;
      ++at;
    } else if (!stores && same_word(word, "withscores")) {
      options.with_scores = true;
    } else {
      reply_syntax_error(call);
      return false;
    }
  }
  return true;
}

// --- commands

struct SortedReply final : SlicedReply {
  static constexpr uint64_t kBytesPerMember = 64;  // besides its name

  absl::btree_set<std::pair<double, std::string>> unwritten;
};

// Sorts the members as the slices produce them, then writes them a slice at a time.
Outcome reply_in_slices(Call& call, SlicedCommand& command, bool with_scores, absl::FunctionRef<Members(Slice)> read) {
  if (!command.is_ready()) return command.pause(call);
  auto& reply = command.result<SortedReply>();
  auto& unwritten = reply.unwritten;
  if (command.has_slices()) {
    for (const ScoredMember& member : read(command.take_slice())) {
      unwritten.emplace(member.score, member.member);
      reply.working_bytes += SortedReply::kBytesPerMember + member.member.size();
    }
    reply.items = unwritten.size();
    return command.pause(call);
  }
  const bool fits = reply.append(call, [&] {
    auto next = unwritten.begin();
    for (uint64_t left = SlicedCommand::slice_elements(call); left > 0 && next != unwritten.end(); --left, ++next) {
      reply_member(call, {next->second, next->first}, with_scores);
      reply.working_bytes -= SortedReply::kBytesPerMember + next->second.size();
    }
    unwritten.erase(unwritten.begin(), next);
  });
  if (fits && !unwritten.empty()) return command.pause(call);
  command.finish(call);
  begin_members(call, reply.items, with_scores);
  reply.send(call);
  return Outcome::kDone;
}

template <Operation operation>
Outcome reply_combined(Call& call) {
  Outcome outcome = Outcome::kDone;
  Options options;
  Sources sources = read_sources(call, 1, outcome);
  if (sources.empty()) return outcome;
  if (!read_options(call, 2 + sources.size(), operation, false, sources, options)) return Outcome::kDone;
  const auto read = [&](Slice slice) { return combine(call, operation, sources, options.aggregate, slice); };
  if (SlicedCommand* const command = SlicedCommand::resume(call, input_of(operation, sources)))
    return reply_in_slices(call, *command, options.with_scores, read);
  Members members = read({});
  std::sort(members.begin(), members.end(), [](const ScoredMember& a, const ScoredMember& b) {
    return std::tie(a.score, a.member) < std::tie(b.score, b.member);
  });
  begin_members(call, members.size(), options.with_scores);
  for (const ScoredMember& member : members) reply_member(call, member, options.with_scores);
  return Outcome::kDone;
}

template <Operation operation>
Outcome store_combined(Call& call) {
  Outcome outcome = Outcome::kDone;
  Options options;
  Sources sources = read_sources(call, 2, outcome);
  if (sources.empty()) return outcome;
  if (!read_options(call, 3 + sources.size(), operation, true, sources, options)) return Outcome::kDone;
  for (const Source& source : sources) call.eval().keys().notify_if_missing(source.key);
  const SlicedInput input = input_of(operation, sources);
  return store_result(call, input, call.key(1), ElementKind::kScore, call.spec->name, [&](Slice slice) {
    std::vector<Element> elements;
    for (const ScoredMember& member : combine(call, operation, sources, options.aggregate, slice))
      elements.push_back({member.member, keep_score(call, member.score)});
    return elements;
  });
}

Outcome zintercard(Call& call) {
  Outcome outcome = Outcome::kDone;
  Sources sources = read_sources(call, 1, outcome);
  if (sources.empty()) return outcome;
  const std::optional<uint64_t> limit = limit_argument(call, 2 + sources.size());
  if (!limit) return Outcome::kDone;
  return reply_sliced_count(call, input_of(Operation::kIntersection, sources), *limit, [&](Slice slice) {
    return intersect(call, sources, Aggregate::kSum, slice, *limit).size();
  });
}

// --- the table

constexpr std::string_view kOfAll = "O(N log N) for N members in all";
constexpr std::string_view kOfSmallest = "O(N * M + N log N) for the smallest of M sets, with N members";

constexpr CommandDefaults kDefaults = {.keys = {.numkeys = 1},
                                       .scope = Scope::kShard,
                                       .categories = "sortedset",
                                       .group = "sorted-set",
                                       .complexity = kOfAll,
                                       .elements = ElementKind::kScore};

constexpr CommandSpec kCommands[] = {
    {.name = "zdiff",
     .arity = -3,
     .flags = kReadonly | kMovableKeys,
     .run = reply_combined<Operation::kDifference>,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .summary = "What the first sorted set has and the others do not",
     .syntax = "<numkeys:integer> <key:key>… [WITHSCORES]"},
    {.name = "zdiffstore",
     .arity = -4,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .keys = {1, 1, 1, 2},
     .run = store_combined<Operation::kDifference>,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "6.2.0",
     .summary = "Stores what the first sorted set has and the others do not",
     .syntax = "<destination:key> <numkeys:integer> <key:key>…"},
    {.name = "zinter",
     .arity = -3,
     .flags = kReadonly | kMovableKeys,
     .run = reply_combined<Operation::kIntersection>,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .complexity = kOfSmallest,
     .summary = "What all sorted sets have",
     .syntax = "<numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] [AGGREGATE (SUM|MIN|MAX|COUNT)] [WITHSCORES]"},
    {.name = "zintercard",
     .arity = -3,
     .flags = kReadonly | kMovableKeys,
     .run = zintercard,
     .key_use = "RO ACCESS",
     .since = "7.0.0",
     .complexity = "O(N * M) for the smallest of M sets, with N members",
     .summary = "How many members all sorted sets have, or whether so many",
     .syntax = "<numkeys:integer> <key:key>… [LIMIT <limit:integer>]"},
    {.name = "zinterstore",
     .arity = -4,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .keys = {1, 1, 1, 2},
     .run = store_combined<Operation::kIntersection>,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "2.0.0",
     .complexity = kOfSmallest,
     .summary = "Stores what all sorted sets have",
     .syntax = "<destination:key> <numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] "
               "[AGGREGATE (SUM|MIN|MAX|COUNT)]"},
    {.name = "zunion",
     .arity = -3,
     .flags = kReadonly | kMovableKeys,
     .run = reply_combined<Operation::kUnion>,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .summary = "What any of the sorted sets has",
     .syntax = "<numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] [AGGREGATE (SUM|MIN|MAX|COUNT)] [WITHSCORES]"},
    {.name = "zunionstore",
     .arity = -4,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .keys = {1, 1, 1, 2},
     .run = store_combined<Operation::kUnion>,
     .key_use = "OW UPDATE; RO ACCESS",
     .since = "2.0.0",
     .summary = "Stores what any of the sorted sets has",
     .syntax = "<destination:key> <numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] "
               "[AGGREGATE (SUM|MIN|MAX|COUNT)]"},
};

}  // namespace

CommandFamily sorted_set_combination_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
