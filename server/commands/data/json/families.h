// The rows of this folder's files, which json_commands() joins.
#pragma once

#include <span>

#include "server/commands/data/json/request.h"

namespace capstan::json {

std::span<const CommandSpec> read_commands();
std::span<const CommandSpec> write_commands();
std::span<const CommandSpec> update_commands();

// The subcommands of JSON.DEBUG.
bool debug_memory(Request& request);
bool debug_dry_run(Request& request);

}  // namespace capstan::json
