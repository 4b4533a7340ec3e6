// Turns a family's row into the row that the command table holds.
#pragma once

#include "server/table/command.h"

namespace capstan {

// Fills in the family's defaults, and the flags and traits that follow from other fields.
CommandSpec complete_row(CommandSpec row, const CommandDefaults& defaults);

}  // namespace capstan
