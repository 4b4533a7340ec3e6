#include "server/acl/command_rules.h"

#include <algorithm>

#include "base/text.h"
#include "server/table/command_info.h"
#include "server/table/redis_commands.h"

namespace capstan::acl {
namespace {

Error unknown_target() { return {ErrorCode::kInvalid, "Unknown command or category name in ACL"}; }

// Rules written for Redis or Valkey may name commands that Capstan lacks.
bool redis_has_command(std::string_view name) {
  for (const RedisGroup& group : kRedisGroups) {
    for (const std::string_view names : {group.of_both, group.only_redis, group.only_valkey}) {
      if (!names.empty() && std::ranges::contains(split_at(names, " "), name)) return true;
    }
  }
  return false;
}

}  // namespace

Result<> CommandRules::apply(bool allow, std::string_view target) {
  const std::string name = lower(target);
  if (name == "@all") {
    allowed_.assign(allowed_.size(), allow);
    first_arguments_.clear();
    rules_.clear();
  } else if (name.starts_with('@')) {
    const uint32_t category = category_bit(target.substr(1));
    if (category == 0) return unknown_target();
    for (size_t i = 0; i < allowed_.size(); ++i) {
      if ((traits_of(command_by_number(i)).categories & category) != 0) set(command_by_number(i), allow);
    }
  } else if (Result<> applied = apply_to_command(allow, name); !applied) {
    return applied;
  }
  std::erase_if(rules_, [&name](std::string_view rule) {
    rule.remove_prefix(1);
    return rule == name || rule.substr(0, rule.find('|')) == name;
  });
  rules_.push_back((allow ? '+' : '-') + name);
  return {};
}

Result<> CommandRules::apply_to_command(bool allow, const std::string& name) {
  if (const CommandSpec* const spec = find_by_full_name(name)) {
    set(*spec, allow);
    for (const CommandSpec& subcommand : spec->subcommands) set(subcommand, allow);
    return {};
  }
  const size_t bar = name.rfind('|');
  const CommandSpec* const command = allow ? find_by_full_name(name.substr(0, bar)) : nullptr;
  if (command != nullptr && name.find('|') != bar)
    return Error{ErrorCode::kInvalid, "Allowing first-arg of a subcommand is not supported"};
  if (command != nullptr && name.ends_with('|')) return Error{ErrorCode::kInvalid, "Syntax error"};
  if (command == nullptr || !command->subcommands.empty())
    return redis_has_command(name) ? Result<>() : unknown_target();
  const std::string_view line[] = {command->name, std::string_view(name).substr(bar + 1)};
  if (!allows(*command, line)) first_arguments_.emplace(command, line[1]);
  return {};
}

void CommandRules::set(const CommandSpec& spec, bool allow) {
  allowed_[spec.number.value()] = allow;
  first_arguments_.erase(&spec);
}

bool CommandRules::allows(const CommandSpec& spec, Words words) const {
  if ((spec.number && allowed_[*spec.number]) || (spec.flags & kNoAuth) != 0) return true;
  const auto [first, last] = first_arguments_.equal_range(&spec);
  return words.size() > 1 &&
         std::any_of(first, last, [&](const auto& each) { return same_word(each.second, words[1]); });
}

bool CommandRules::allows_all() const { return !std::ranges::contains(allowed_, false); }

std::string CommandRules::describe() const {
  std::string text;
  for (const std::string& rule : rules_) text.append(text.empty() ? "" : " ").append(rule);
  return text;
}

}  // namespace capstan::acl
