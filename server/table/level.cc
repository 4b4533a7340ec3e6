#include "server/table/level.h"

#include <algorithm>

#include "base/text.h"
#include "resp/number.h"

namespace capstan {
namespace {

constexpr std::pair<std::string_view, Quorum::Kind> kQuorumNames[] = {
    {"QUORUM", Quorum::Kind::kQuorum},
    {"ALL", Quorum::Kind::kAll},
    {"LOCAL_QUORUM", Quorum::Kind::kLocalQuorum},
    {"EACH_QUORUM", Quorum::Kind::kEachQuorum},
};

Error invalid(std::string message) { return Error{ErrorCode::kInvalid, "ERR " + std::move(message)}; }

enum class Option { kNone, kWrite, kRead, kTimeout, kMaxAge, kAfter, kSession, kId, kOnce, kTrace, kImport };

// How many values follow the option's word.
struct OptionSpec {
  std::string_view name;
  Option option;
  size_t values;
};
constexpr OptionSpec kOptions[] = {
    {"W", Option::kWrite, 1},         {"R", Option::kRead, 1},
    {"TIMEOUT", Option::kTimeout, 1}, {"MAXAGE", Option::kMaxAge, 1},
    {"AFTER", Option::kAfter, 1},     {"SESSION", Option::kSession, 0},
    {"ID", Option::kId, 2},           {"TRACEPARENT", Option::kTrace, 1},
    {"IMPORT", Option::kImport, 1},   {"ONCE", Option::kOnce, 1},
};

const OptionSpec* find_option(std::string_view word) {
  word = {word.begin(), std::ranges::find(word, '=')};
  for (const OptionSpec& spec : kOptions) {
    if (same_word(word, spec.name)) return &spec;
  }
  return nullptr;
}

Result<> set_quorum(Quorum& quorum, const OptionSpec& spec, std::string_view value) {
  const std::optional<Quorum> parsed = parse_quorum(value);
  if (!parsed) {
    return invalid(std::string(spec.name) + " needs a number from 1, QUORUM, ALL, LOCAL_QUORUM or EACH_QUORUM");
  }
  quorum = *parsed;
  return {};
}

// Longer times are as good as endless, and this one can be added to any clock, also in nanoseconds.
constexpr int64_t kMaxMilliseconds = int64_t{1} << 40;

Result<> set_milliseconds(int64_t& target, const OptionSpec& spec, std::string_view value) {
  const std::optional<int64_t> number = resp::parse_integer(value);
  if (!number || *number < 0) return invalid(std::string(spec.name) + " needs a number of milliseconds");
  target = std::min(*number, kMaxMilliseconds);
  return {};
}

Result<> set_option(Consistency& to, const OptionSpec& spec, std::span<const std::string_view> values) {
  if (to.id && (spec.option == Option::kId || spec.option == Option::kOnce))
    return invalid("ID and ONCE exclude each other");
  switch (spec.option) {
    case Option::kWrite:
      return set_quorum(to.write, spec, values[0]);
    case Option::kRead:
      to.read_use = ReadUse::kNamed;
      return set_quorum(to.read, spec, values[0]);
    case Option::kTimeout:
      return set_milliseconds(to.timeout_ms, spec, values[0]);
    case Option::kMaxAge:
      return set_milliseconds(to.max_age_ms, spec, values[0]);
    case Option::kAfter:
      if (values[0].empty()) return invalid("AFTER needs a token");
      to.after = values[0];
      return {};
    case Option::kSession:
      to.session = true;
      return {};
    case Option::kId: {
      const std::optional<int64_t> serial = resp::parse_integer(values[1]);
      if (values[0].empty() || !serial || *serial < 0) return invalid("ID needs a client and a serial number");
      to.id = RequestId{std::string(values[0]), static_cast<uint64_t>(*serial)};
      return {};
    }
    case Option::kOnce:
      to.id = RequestId{std::string(values[0]), kTokenSerial};
      return values[0].empty() ? invalid("ONCE needs a token that is not empty") : Result<>();
    case Option::kTrace:
      to.trace = TraceContext::parse(values[0]).value_or(TraceContext());
      return to.trace.is_set() ? Result<>() : invalid("TRACEPARENT needs a W3C traceparent");
    case Option::kImport:
      to.importer = static_cast<uint64_t>(std::max<int64_t>(resp::parse_integer(values[0]).value_or(0), 0));
      return to.importer != 0 ? Result<>() : invalid("IMPORT needs the id of an import");
    case Option::kNone:
      break;
  }
  CHECK(false);
}

// What only makes sense at some levels is refused, not ignored.
Result<> check_options(const Consistency& consistency) {
  if (consistency.id && consistency.level != Level::kStrong)
    return invalid(consistency.id->option() + " needs the level STRONG");
  if (consistency.importer != 0 && consistency.level != Level::kStrong) return invalid("IMPORT needs the level STRONG");
  return {};
}

std::string quoted_word(std::string_view word) { return "'" + std::string(word.substr(0, 128)) + "'"; }

// IMPORT is left out, because only capstan-admin uses it.
Error unknown_option(std::string_view word) {
  const std::string_view name = word.substr(0, word.find('='));
  std::string message = "unknown consistency option " + quoted_word(name);
  if (same_word(name, "WAIT"))
    return invalid(message + ": to wait for replicas, use W <replicas> TIMEOUT <milliseconds>");
  std::string known;
  for (const OptionSpec& spec : kOptions) {
    if (spec.option != Option::kImport) known.append(known.empty() ? "" : ", ").append(spec.name);
  }
  return invalid(message + ", use one of " + known);
}

}  // namespace

std::optional<Quorum> parse_quorum(std::string_view word) {
  for (const auto& [name, kind] : kQuorumNames) {
    if (same_word(word, name)) return Quorum{kind, 0};
  }
  const std::optional<int64_t> number = resp::parse_integer(word);
  if (!number || *number < 1 || *number > UINT32_MAX) return std::nullopt;
  return Quorum{Quorum::Kind::kNumber, static_cast<uint32_t>(*number)};
}

std::string quorum_text(const Quorum& quorum) {
  if (quorum.kind == Quorum::Kind::kNumber) return std::to_string(quorum.number);
  for (const auto& [name, kind] : kQuorumNames) {
    if (kind == quorum.kind) return std::string(name);
  }
  return {};
}

std::string_view level_name(Level level) {
  switch (level) {
    case Level::kStrong:
      return "STRONG";
    case Level::kEventual:
      return "EVENTUAL";
    case Level::kLocal:
      return "LOCAL";
  }
  CHECK(false);
}

[[gnu::flatten]] std::optional<Level> parse_level(std::string_view word) {
  for (const Level level : {Level::kStrong, Level::kEventual, Level::kLocal}) {
    if (same_word(word, level_name(level))) return level;
  }
  return std::nullopt;
}

std::optional<PipelineOrder> parse_pipeline_order(std::string_view word) {
  if (same_word(word, "connection")) return PipelineOrder::kConnection;
  if (same_word(word, "strong")) return PipelineOrder::kStrong;
  if (same_word(word, "shard")) return PipelineOrder::kShard;
  if (same_word(word, "key")) return PipelineOrder::kKey;
  return std::nullopt;
}

std::string Consistency::to_string() const {
  std::string text(level_name(level));
  if (write.kind != Quorum::Kind::kDefault) text += " W " + quorum_text(write);
  if (read.kind != Quorum::Kind::kDefault) text += " R " + quorum_text(read);
  if (timeout_ms >= 0) text += " TIMEOUT " + std::to_string(timeout_ms);
  if (max_age_ms >= 0) text += " MAXAGE " + std::to_string(max_age_ms);
  if (!after.empty()) text += " AFTER " + after;
  if (session) text += " SESSION";
  if (trace.is_set()) text += " TRACEPARENT " + trace.traceparent();
  if (importer != 0) text += " IMPORT " + std::to_string(importer);
  if (id) text += id->is_token() ? " ONCE " + id->client : " ID " + id->client + " " + std::to_string(id->serial);
  return text;
}

Result<ParsedConsistency> parse_consistency(std::span<const std::string_view> words) {
  if (words.empty()) return invalid("CONSISTENCY needs a level: STRONG, EVENTUAL or LOCAL");
  const std::optional<Level> level = parse_level(words[0]);
  if (!level) return invalid("unknown consistency level " + quoted_word(words[0]) + ", use STRONG, EVENTUAL or LOCAL");
  ParsedConsistency parsed;
  parsed.consistency.level = *level;
  parsed.used = 1;
  uint32_t seen = 0;
  while (parsed.used < words.size()) {
    const OptionSpec* const spec = find_option(words[parsed.used]);
    if (spec == nullptr) break;
    const uint32_t bit = 1u << static_cast<unsigned>(spec->option);
    if ((seen & bit) != 0) return invalid(std::string(spec->name) + " is given twice");
    seen |= bit;
    std::string_view attached = words[parsed.used++].substr(spec->name.size());
    std::span<const std::string_view> values(&attached, 1);
    if (!attached.empty()) {
      if (spec->values != 1) return invalid(std::string(spec->name) + " cannot be written with '='");
      attached.remove_prefix(1);
    } else {
      if (words.size() - parsed.used < spec->values) return invalid(std::string(spec->name) + " needs a value");
      values = words.subspan(std::exchange(parsed.used, parsed.used + spec->values), spec->values);
    }
    if (const Result<> set = set_option(parsed.consistency, *spec, values); !set) return set.error();
  }
  const Result<> checked = check_options(parsed.consistency);
  if (!checked) return checked.error();
  return parsed;
}

Result<Consistency> parse_whole_consistency(std::span<const std::string_view> words) {
  Result<ParsedConsistency> parsed = parse_consistency(words);
  if (!parsed) return parsed.error();
  if (parsed->used == words.size()) return std::move(parsed->consistency);
  return unknown_option(words[parsed->used]);
}

Result<Consistency> parse_default_consistency(std::span<const std::string_view> words) {
  Result<Consistency> parsed = parse_whole_consistency(words);
  if (parsed && parsed->id && parsed->id->is_token()) return invalid("ONCE belongs to one command");
  if (parsed && (parsed->id || !parsed->after.empty())) return invalid("ID and AFTER belong to one command");
  if (parsed) parsed->read_use = ReadUse::kDefault;
  return parsed;
}

std::optional<size_t> find_trailing_consistency(std::span<const std::string_view> words, size_t from) {
  for (size_t i = from; i + 1 < words.size(); ++i) {
    if (same_word(words[i], "CONSISTENCY") && parse_level(words[i + 1])) return i;
  }
  return std::nullopt;
}

std::optional<size_t> find_final_consistency(std::span<const std::string_view> words, size_t from) {
  constexpr size_t kMostWords = 20;  // with all options
  for (size_t i = std::max(from + kMostWords, words.size()) - kMostWords; i + 1 < words.size(); ++i) {
    if (same_word(words[i], "CONSISTENCY") && parse_whole_consistency(words.subspan(i + 1)).ok()) return i;
  }
  return std::nullopt;
}

Result<> LevelPolicy::add(std::span<const std::string_view> words) {
  const bool is_required = !words.empty() && same_word(words.back(), "required");
  if (is_required) words = words.first(words.size() - 1);
  // Without any level, the error names the word that stands in its place.
  const bool has_pattern =
      words.size() >= 2 && (parse_level(words[1]) || (!parse_level(words[0]) && find_option(words[1]) == nullptr));
  const Result<Consistency> parsed = parse_default_consistency(words.subspan(has_pattern ? 1 : 0));
  if (!parsed) return parsed.error();
  const Consistency& consistency = *parsed;
  if (!has_pattern) {
    if (is_required) return invalid("only a pattern can require a level; * matches all keys");
    fallback_ = consistency;
  } else {
    patterns_.push_back({std::string(words[0]), consistency, is_required});
    if (is_required) strongest_required_ = std::min(strongest_required_, consistency.level);
  }
  return {};
}

const Consistency* LevelPolicy::match(std::string_view key) const {
  const Rule* const rule = patterns_.match(key);
  return rule != nullptr ? &rule->consistency : nullptr;
}

}  // namespace capstan
