#include "server/table/required_levels.h"

#include "server/table/key_positions.h"

namespace capstan {
namespace {

Result<> check_rule(const LevelPolicy::Rule& rule, Level level) {
  constexpr size_t kShownBytes = 128;
  if (!rule.is_required || level <= rule.consistency.level) return {};
  return Error{ErrorCode::kInvalid, "ERR keys that match '" + rule.pattern.substr(0, kShownBytes) +
                                        "' require the level " + std::string(level_name(rule.consistency.level)) +
                                        ", and this request has " + std::string(level_name(level))};
}

// For a command that may use any key with this prefix.
Result<> check_prefix(const LevelPolicy& policy, Level level, std::string_view prefix) {
  for (const LevelPolicy::Rule& rule : policy.patterns()) {
    const std::string_view of_rule = resp::GlobRules<LevelPolicy::Rule>::prefix_of(rule.pattern);
    if (!of_rule.starts_with(prefix) && !prefix.starts_with(of_rule)) continue;
    if (Result<> allowed = check_rule(rule, level); !allowed) return allowed;
  }
  return {};
}

}  // namespace

Result<> check_required_level(const LevelPolicy& policy, Level level, std::string_view key) {
  const LevelPolicy::Rule* const rule = policy.patterns().match(key);
  return rule != nullptr ? check_rule(*rule, level) : Result<>();
}

Result<> check_required_levels(const LevelPolicy& policy, Level level, const CommandSpec& spec,
                               std::span<const std::string_view> words) {
  Result<> result;
  if (!policy.may_refuse(level) || (spec.flags & kPubsub) != 0) return result;
  if (spec.is(kSpansKeyspace) && (spec.flags & kWrite) != 0 && !spec.is(kSwapsDatabases))
    return check_prefix(policy, level, "");
  if (spec.is(kReadsPatterns)) {
    for_each_sort_prefix(words, [&](std::string_view prefix) {
      if (result) result = check_prefix(policy, level, prefix);
    });
  }
  for_each_key(spec, words, [&](size_t key) {
    if (result) result = check_required_level(policy, level, words[key]);
  });
  return result;
}

}  // namespace capstan
