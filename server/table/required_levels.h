// Checks a request's level against the key patterns that require one (docs/reference/consistency.md, "Required
// levels"). The errors are ready to be replied. Pure.
#pragma once

#include "server/table/command.h"
#include "server/table/level.h"

namespace capstan {

Result<> check_required_level(const LevelPolicy& policy, Level level, std::string_view key);
// For all keys of a command. One that removes a whole database, or reads by a pattern, counts as a use of every key
// that it could reach.
Result<> check_required_levels(const LevelPolicy& policy, Level level, const CommandSpec& spec,
                               std::span<const std::string_view> words);

}  // namespace capstan
