// SIBLINGS and RESOLVE: listing concurrent values and replacing them (docs/reference/conflicts.md).
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "quorum/model/clock.h"
#include "server/table/command.h"
#include "server/table/router.h"

namespace capstan {

// Returns the clock that a replica must have applied before it runs the command, which otherwise answers STALE.
// Nullopt for everything but a well-formed RESOLVE with a context of the present slot table. args[0] is its name.
std::optional<Clock> required_clock(const CommandSpec& spec, std::span<const std::string_view> args,
                                    SlotTable::Epoch table_epoch);

}  // namespace capstan
