// The error of a command that needs a value whose siblings the policy does not choose among.
#pragma once

#include <cstddef>

#include "server/table/command.h"

namespace capstan {

// Ends the command, and replaces its reply, which begins at `reply_start`. Precondition: ConflictResolver::refused().
Outcome reply_conflict(const CommandSpec& spec, Call& call, size_t reply_start);

}  // namespace capstan
