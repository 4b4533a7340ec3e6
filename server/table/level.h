// Consistency levels as clients name them: the grammar of CONSISTENCY's prefix, its trailing form and the `consistency`
// directive (docs/reference/consistency.md, "Setting the level"), and which one counts for a command. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/result.h"
#include "quorum/quorums/preference_list.h"
#include "resp/glob_rules.h"
#include "server/stats/trace_context.h"
#include "server/table/once.h"

namespace capstan {

enum class Level : uint8_t { kStrong, kEventual, kLocal };

std::string_view level_name(Level level);  // upper case
std::optional<Level> parse_level(std::string_view word);

// "2", "QUORUM", "ALL", …, in any case. nullopt: the word is none of these.
std::optional<Quorum> parse_quorum(std::string_view word);
std::string quorum_text(const Quorum& quorum);

// What R means to a request that only writes (docs/reference/consistency.md, "Writes that read first").
enum class ReadUse : uint8_t {
  kDefault,   // R comes from the connection, a login or a directive, so it only limits the read
  kNamed,     // R stands on the command, so it applies as it does to a read
  kOptional,  // set by ConsistencyRules: the write goes on without the read if only W can be met
};

// A level with the options that a command can carry without a Task.
struct BasicConsistency {
  Level level = Level::kStrong;
  Quorum write;
  Quorum read;
  // The connection has the order `key`, so it has already waited for its requests of the other kind, STRONG or weak.
  bool is_ordered_by_key = false;
  bool has_default_timeout = false;  // the server has filled in the timeout, so progress restarts it
  ReadUse read_use = ReadUse::kDefault;
  int64_t timeout_ms = -1;  // -1: the server's
  bool operator==(const BasicConsistency&) const = default;
};

// A level with all its options.
struct Consistency : BasicConsistency {
  int64_t max_age_ms = -1;  // -1: any age
  bool session = false;
  std::string after;  // a token; empty: none
  std::optional<RequestId> id;
  uint64_t importer = 0;  // the id of the import that the command belongs to (import_marks.h); 0: none
  TraceContext trace;     // the parent of the spans that the request causes next

  bool is_basic() const { return max_age_ms < 0 && !session && after.empty() && !id && importer == 0; }
  bool needs_task() const { return !is_basic() || trace.sampled; }
  // As a client would type it: "EVENTUAL W 2 TIMEOUT 100".
  std::string to_string() const;
  bool operator==(const Consistency&) const = default;
};

// Parses the arguments of CONSISTENCY: a level, then options as `W 2` or `w=2`. It stops at the first word that is no
// option. `used`: how many words belong to it. The error is ready to be replied ("ERR …").
struct ParsedConsistency {
  Consistency consistency;
  size_t used = 0;
};
Result<ParsedConsistency> parse_consistency(std::span<const std::string_view> words);

// The same, but a further word is an error.
Result<Consistency> parse_whole_consistency(std::span<const std::string_view> words);
// For a directive or a user: it also refuses the options that belong to one command.
Result<Consistency> parse_default_consistency(std::span<const std::string_view> words);

// Where the trailing `CONSISTENCY <level> [options]` of a command begins: the first index ≥ from whose word is
// CONSISTENCY and is followed by a level. nullopt: there is none.
std::optional<size_t> find_trailing_consistency(std::span<const std::string_view> words, size_t from);

// The same, but only if the level and valid options are the last words.
std::optional<size_t> find_final_consistency(std::span<const std::string_view> words, size_t from);

// The `consistency` directives: the server's default and levels by key pattern, first match wins.
class LevelPolicy {
 public:
  struct Rule {
    std::string pattern;
    Consistency consistency;
    bool is_required = false;  // requests at a weaker level are refused (required_levels.h)
    bool operator==(const Rule&) const = default;
  };

  // The words of one directive: `strong`, `eventual w=1`, `session:* eventual w=1`, `lock:* strong required`. Errors
  // name the word.
  Result<> add(std::span<const std::string_view> words);

  const Consistency& fallback() const { return fallback_; }
  bool has_patterns() const { return !patterns_.empty(); }
  // Whether any pattern requires a stronger level.
  bool may_refuse(Level level) const { return level > strongest_required_; }
  // By key; nullptr if no pattern matches.
  const Consistency* match(std::string_view key) const;
  const resp::GlobRules<Rule>& patterns() const { return patterns_; }

 private:
  Consistency fallback_;
  resp::GlobRules<Rule> patterns_;
  Level strongest_required_ = Level::kLocal;
};

// Which requests of a pipeline keep their order (docs/reference/ordering.md, "Order within a connection").
enum class PipelineOrder : uint8_t { kConnection, kStrong, kShard, kKey };
std::optional<PipelineOrder> parse_pipeline_order(std::string_view word);

}  // namespace capstan
