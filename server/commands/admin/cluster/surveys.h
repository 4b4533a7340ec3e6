// The subcommands of CAPSTAN that report on all nodes (admin/health/node_monitor.h).
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_activity(Call& call);
Outcome capstan_health(Call& call);
Outcome capstan_history(Call& call);
Outcome capstan_hotkeys(Call& call);
Outcome capstan_slowlog(Call& call);

}  // namespace capstan
