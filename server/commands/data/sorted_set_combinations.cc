// Unions, intersections and differences of sorted sets, and of sets, whose members count as scored 1.
#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cmath>
#include <tuple>
#include <vector>

#include "server/commands/data/arguments.h"
#include "server/commands/data/sorted_set.h"

namespace capstan {
namespace {

enum class Operation : uint8_t { kUnion, kIntersection, kDifference };

enum class Aggregate : uint8_t { kSum, kMin, kMax };

struct Source {
  KeyRef key;
  ElementKind kind = ElementKind::kScore;  // or kMember
  uint64_t size = 0;
  double weight = 1;
};

using Sources = absl::InlinedVector<Source, 4>;
using Members = std::vector<ScoredMember>;

// --- reading

double score_in(const Source& source, const Element& element) {
  return source.weight * (source.kind == ElementKind::kMember ? 1 : score_of(element));
}

std::optional<double> score_in(Call& call, const Source& source, std::string_view member) {
  const std::optional<std::string_view> value = call.eval().element(source.key, member);
  if (!value) return std::nullopt;
  return score_in(source, Element{member, *value});
}

double number_or_zero(double value) { return std::isnan(value) ? 0 : value; }

Members members_of(Call& call, const Source& source) {
  Members members;
  members.reserve(source.size);
  call.eval().for_each_element(source.key, [&](const Element& element) {
    members.push_back({call.eval().keep(element.id), number_or_zero(score_in(source, element))});
  });
  return members;
}

// --- combining

// What is no number (0 × inf) counts for nothing.
double join(Aggregate aggregate, double score, double other) {
  switch (aggregate) {
    case Aggregate::kSum:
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

Members unite(Call& call, Sources& sources, Aggregate aggregate) {
  sort_by_size(sources);
  Members found;
  absl::flat_hash_map<std::string_view, size_t> places;
  for (const Source& source : sources) {
    call.eval().for_each_element(source.key, [&](const Element& element) {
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
Members intersect(Call& call, Sources& sources, Aggregate aggregate, uint64_t limit = 0) {
  sort_by_size(sources);
  const auto in_others = [&](ScoredMember& member) {
    for (const Source& source : std::span(sources).subspan(1)) {
      const std::optional<double> score = score_in(call, source, member.member);
      if (!score) return false;
      member.score = join(aggregate, member.score, *score);
    }
    return true;
  };
  Members found;
  for (ScoredMember& member : members_of(call, sources.front())) {
    if (in_others(member)) found.push_back(member);
    if (limit != 0 && found.size() == limit) break;
  }
  return found;
}

Members subtract(Call& call, const Sources& sources) {
  const auto in_another = [&](const ScoredMember& member) {
    for (const Source& source : std::span(sources).subspan(1)) {
      if (call.eval().element(source.key, member.member)) return true;
    }
    return false;
  };
  Members found = members_of(call, sources.front());
  std::erase_if(found, in_another);
  return found;
}

Members combine(Call& call, Operation operation, Sources& sources, Aggregate aggregate) {
  switch (operation) {
    case Operation::kUnion:
      return unite(call, sources, aggregate);
    case Operation::kIntersection:
      return intersect(call, sources, aggregate);
    case Operation::kDifference:
      break;
  }
  return subtract(call, sources);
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
    CollectionRead read = call.eval().collection(source.key, source.kind);
    if (read.lookup == Lookup::kWrongType) {
      source.kind = ElementKind::kMember;
      read = call.eval().collection(source.key, source.kind);
    }
    if (!is_usable(read.lookup)) {
      outcome = refuse(call, read.lookup);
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
      {"sum", Aggregate::kSum}, {"min", Aggregate::kMin}, {"max", Aggregate::kMax}};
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

template <Operation operation>
Outcome reply_combined(Call& call) {
  Outcome outcome = Outcome::kDone;
  Options options;
  Sources sources = read_sources(call, 1, outcome);
  if (sources.empty()) return outcome;
  if (!read_options(call, 2 + sources.size(), operation, false, sources, options)) return Outcome::kDone;
  Members members = combine(call, operation, sources, options.aggregate);
  std::sort(members.begin(), members.end(), [](const ScoredMember& a, const ScoredMember& b) {
    return std::tie(a.score, a.member) < std::tie(b.score, b.member);
  });
  begin_members(call, members.size(), options.with_scores);
  for (const ScoredMember& member : members) reply_member(call, member, options.with_scores);
  return Outcome::kDone;
}

constexpr std::string_view store_event(Operation operation) {
  switch (operation) {
    case Operation::kUnion:
      return "zunionstore";
    case Operation::kIntersection:
      return "zinterstore";
    case Operation::kDifference:
      return "zdiffstore";
  }
  return {};
}

template <Operation operation>
Outcome store_combined(Call& call) {
  Outcome outcome = Outcome::kDone;
  Options options;
  Sources sources = read_sources(call, 2, outcome);
  if (sources.empty()) return outcome;
  if (!read_options(call, 3 + sources.size(), operation, true, sources, options)) return Outcome::kDone;
  for (const Source& source : sources) call.eval().notify_if_missing(source.key);
  const Members members = combine(call, operation, sources, options.aggregate);
  return store_members(call, call.key(1), members, store_event(operation));
}

Outcome zintercard(Call& call) {
  Outcome outcome = Outcome::kDone;
  Sources sources = read_sources(call, 1, outcome);
  if (sources.empty()) return outcome;
  const std::optional<uint64_t> limit = limit_argument(call, 2 + sources.size());
  if (!limit) return Outcome::kDone;
  call.reply().integer(static_cast<int64_t>(intersect(call, sources, Aggregate::kSum, *limit).size()));
  return Outcome::kDone;
}

// --- the table

constexpr CommandSpec reading_row(std::string_view name, CommandFunction run, std::string_view since,
                                  std::string_view complexity, std::string_view summary, std::string_view syntax) {
  return collection_row("sorted-set", name, -3, kReadonly | kMovableKeys, {.numkeys = 1}, run, "RO ACCESS", since,
                        complexity, summary, syntax);
}

constexpr CommandSpec storing_row(std::string_view name, CommandFunction run, std::string_view since,
                                  std::string_view complexity, std::string_view summary, std::string_view syntax) {
  return collection_row("sorted-set", name, -4, kWrite | kDenyOom | kMovableKeys, {1, 1, 1, 2}, run,
                        "OW UPDATE; RO ACCESS", since, complexity, summary, syntax);
}

constexpr std::string_view kOfAll = "O(N log N) for N members in all";
constexpr std::string_view kOfSmallest = "O(N * M + N log N) for the smallest of M sets, with N members";

constexpr CommandSpec kCommands[] = {
    reading_row("zdiff", reply_combined<Operation::kDifference>, "6.2.0", kOfAll,
                "What the first sorted set has and the others do not", "<numkeys:integer> <key:key>… [WITHSCORES]"),
    storing_row("zdiffstore", store_combined<Operation::kDifference>, "6.2.0", kOfAll,
                "Stores what the first sorted set has and the others do not",
                "<destination:key> <numkeys:integer> <key:key>…"),
    reading_row("zinter", reply_combined<Operation::kIntersection>, "6.2.0", kOfSmallest, "What all sorted sets have",
                "<numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]"),
    reading_row("zintercard", zintercard, "7.0.0", "O(N * M) for the smallest of M sets, with N members",
                "How many members all sorted sets have, or whether so many",
                "<numkeys:integer> <key:key>… [LIMIT <limit:integer>]"),
    storing_row("zinterstore", store_combined<Operation::kIntersection>, "2.0.0", kOfSmallest,
                "Stores what all sorted sets have",
                "<destination:key> <numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] "
                "[AGGREGATE (SUM|MIN|MAX)]"),
    reading_row("zunion", reply_combined<Operation::kUnion>, "6.2.0", kOfAll, "What any of the sorted sets has",
                "<numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]"),
    storing_row("zunionstore", store_combined<Operation::kUnion>, "2.0.0", kOfAll,
                "Stores what any of the sorted sets has",
                "<destination:key> <numkeys:integer> <key:key>… [WEIGHTS <weight:double>…] "
                "[AGGREGATE (SUM|MIN|MAX)]"),
};

}  // namespace

std::span<const CommandSpec> sorted_set_combination_commands() { return kCommands; }

}  // namespace capstan
