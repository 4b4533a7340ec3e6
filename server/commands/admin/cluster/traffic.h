// CAPSTAN TRAFFIC: samples the requests of all nodes, and replies the load of each slot and the requests that span.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_traffic(Call& call);

}  // namespace capstan
