#pragma once

#include "server/table/command.h"

namespace capstan {

// CAPSTAN METRICS, which gathers the same figures as INFO.
Outcome capstan_metrics(Call& call);

}  // namespace capstan
