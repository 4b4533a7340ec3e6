// The entries of CAPSTAN HEALTH WRITERS: the nodes behind the writers that SIBLINGS shows.
#pragma once

#include "server/admin/health/rows.h"
#include "server/admin/node_report.h"

namespace capstan::health {

// The present writers that one node's replicas know of.
Rows writer_rows(const NodeReport& report);
Rows merge_writers(const Rows& reported);

}  // namespace capstan::health
