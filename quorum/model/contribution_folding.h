// Keeps counters small. A version has one contribution per writer that incremented it, and every start of a node makes
// a new writer, so a writer's increment also folds the contributions of retired writers into one.
//
// The result depends only on the set of records joined. A context that covers a retirement covers all of that writer's
// records, so its contribution is final; and contributions are always summed in the order of retirement, so rounding
// and saturation do not depend on how many steps that took.
#pragma once

#include "quorum/model/clock.h"
#include "quorum/model/version.h"

namespace capstan {

// The amendment of this reserved log holds the folded sum; its `last` is the index in log R of the latest retirement
// folded. The leader retires the log itself once all nodes can fold, and only records that follow that one fold.
inline constexpr LogId kFoldedLog{LogId::kAgreedBit - 1};

// context: of a writer's record, completed (RetiredWriters::complete). True if the version changed.
bool fold_retired_contributions(Version& version, const Clock& context);

}  // namespace capstan
