#include "server/startup/renamed_commands.h"

#include <algorithm>
#include <array>

#include "base/text.h"
#include "server/config/invalid_setting.h"
#include "server/config/value_text.h"
#include "server/table/command.h"
#include "server/table/command_info.h"
#include "server/table/redis_commands.h"

namespace capstan {
namespace {

bool is_command_of_redis(const std::string& name) {
  return std::ranges::any_of(kRedisGroups, [&name](const RedisGroup& group) {
    return std::ranges::any_of(std::array{group.of_both, group.only_redis, group.only_valkey},
                               [&name](auto names) { return std::ranges::contains(split_at(names, " "), name); });
  });
}

}  // namespace

Result<std::vector<std::string>> rename_commands(const Settings& settings) {
  std::vector<std::string> warnings;
  for (const auto& [name, new_name] : settings.renamed_commands) {
    const std::string line = "rename-command " + quote_word(name);
    if (find_command(name) != nullptr) {
      if (!rename_command(name, new_name)) return wrong(line + ": the new name is taken");
    } else if (name.find_first_of("| ") != std::string::npos) {
      return wrong(line + ": a subcommand cannot be renamed. Deny it with an ACL rule such as -config|set");
    } else if (find_by_full_name(lower(name)) != nullptr) {
      warnings.push_back(line + " has no effect: an earlier line has renamed the command");
    } else if (is_command_of_redis(lower(name))) {
      warnings.push_back(line + " has no effect: Capstan has no such command");
    } else {
      return wrong(line + ": there is no such command. Correct the name, or remove the line");
    }
  }
  return warnings;
}

}  // namespace capstan
