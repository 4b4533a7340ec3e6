// The commands that change a cluster's role.
#pragma once

#include "server/table/command.h"

namespace capstan {

// CAPSTAN PROMOTE [FORCE] [ALLOW-EVICTION]
Outcome capstan_promote(Call& call);
// CAPSTAN DEMOTE
Outcome capstan_demote(Call& call);

}  // namespace capstan
