// The subcommands of JSON.DEBUG, which are defined beside the commands that they resemble.
#pragma once

#include "server/commands/data/json/request.h"

namespace capstan::json {

bool debug_memory(Request& request);
bool debug_dry_run(Request& request);

}  // namespace capstan::json
