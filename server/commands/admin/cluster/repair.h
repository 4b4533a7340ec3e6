// CAPSTAN REPAIR [shard] [FORCE]: compares the replicas of one shard or of all, and repairs those that differ.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_repair(Call& call);

}  // namespace capstan
