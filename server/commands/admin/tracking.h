// The subcommands of CLIENT for client-side caching.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome client_caching(Call& call);
Outcome client_getredir(Call& call);
Outcome client_tracking(Call& call);
Outcome client_trackinginfo(Call& call);

}  // namespace capstan
