// The CAPSTAN subcommands that split and merge shards.
#pragma once

#include "cluster/map/cluster_map.h"
#include "cluster/map/move_planner.h"
#include "resp/writer.h"
#include "server/table/command.h"

namespace capstan {

Outcome capstan_split(Call& call);
Outcome capstan_merge(Call& call);
Outcome capstan_cancel(Call& call);

// The entry of CAPSTAN MOVES for the running split or merge. `map` is nullptr on a single node, whose report is `own`.
void write_transfer(const cluster::ShardLayout& layout, const cluster::ClusterMap* map,
                    const cluster::ProgressOf& progress_of, const cluster::TransferReport& own, int64_t age_ms,
                    resp::Writer& writer);

}  // namespace capstan
