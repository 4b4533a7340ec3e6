// What other commands need to know about the deadlines of hash fields.
#pragma once

#include "server/table/command.h"

namespace capstan {

// Call it before a record gives a field its first deadline. Returns false, and replies why, if a node or a standby
// could not read that record.
bool require_deadline_support(Call& call);

}  // namespace capstan
