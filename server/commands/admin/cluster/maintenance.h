// CAPSTAN SCRUB and CAPSTAN COMPACT: work on this node's data files (docs/reference/storage.md).
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome capstan_scrub(Call& call);
Outcome capstan_compact(Call& call);

}  // namespace capstan
