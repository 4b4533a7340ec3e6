// The entries of CAPSTAN ACTIVITY: work in progress, and lag.
#pragma once

#include "server/admin/health/rows.h"

namespace capstan {
struct NodeReport;
}

namespace capstan::health {

// Of one node. A shard's leader reports its replicated state.
Rows activity_rows(const NodeReport& report);
// Of the rows about one tool, which has one for each shard, keeps the one with the highest lag.
Rows merge_activity(const Rows& reported);

}  // namespace capstan::health
