// CAPSTAN TRANSACTIONS: the transactions that this node coordinates or takes part in, oldest first.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_transactions(Call& call);

}  // namespace capstan
