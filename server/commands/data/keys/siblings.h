// SIBLINGS and RESOLVE: listing concurrent values and replacing them (docs/conflicts.md).
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "quorum/model/clock.h"
#include "server/table/command.h"

namespace capstan {

// Returns the clock that a replica must have applied before it runs the command, which otherwise answers STALE.
// Nullopt for everything but a well-formed RESOLVE. args[0] is the command's name.
std::optional<Clock> required_clock(const CommandSpec& spec, std::span<const std::string_view> args);

}  // namespace capstan
