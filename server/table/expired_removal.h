// A key that has expired here may have been renewed at a node that is cut off, and then returns. A weak command that
// removes data must still hold in that case (docs/internals/model.md, "Expiry"). So it replies as for a missing key,
// and then runs once more on the expired data, only for its removals.
//
// Pops and moves do not, because no client would get the elements that they removed.
#pragma once

#include "server/table/command.h"

namespace capstan {

enum class ExpiredRemovalMutant : uint8_t { kNone, kRemovesNothing };

// In place of spec.run(call), for a weak command with the trait kRemovesData.
Outcome run_weak_removal(const CommandSpec& spec, Call& call);

}  // namespace capstan
