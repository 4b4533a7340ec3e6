// The CAPSTAN subcommands that show and change the cluster map.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_config(Call& call);
Outcome capstan_leave(Call& call);
Outcome capstan_map(Call& call);
Outcome capstan_move(Call& call);
Outcome capstan_moves(Call& call);
Outcome capstan_rebalance(Call& call);

}  // namespace capstan
