// CAPSTAN KEY: one key as each of its home replicas has it. The reads are LOCAL, so nothing is repaired or resolved.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_key(Call& call);

}  // namespace capstan
