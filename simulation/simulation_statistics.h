// Counts what happened in simulated runs, so that tests can assert that the runs reached the cases they are meant for.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/ids.h"

namespace capstan {

struct ShardCoverage {
  // STRONG operations by outcome. `late`: answered by a node that no longer led.
  uint64_t applied = 0, late = 0, unknown = 0, refused = 0;
  // Applied ones that another node evaluated, and that entered at a node without a replica.
  uint64_t forwarded = 0, without_replica = 0;
  uint64_t at_follower = 0;  // applied reads that a follower evaluated
  // Blocking commands that waited, and that then got an element.
  uint64_t blocked = 0, served = 0;
  uint64_t records = 0, leaders = 0, rebuilds = 0;
  uint64_t replayed = 0;  // journal entries, at restarts
  uint64_t lost_replicas = 0, crashes_in_moves = 0;
  // Of writers' logs; orphans were joined without a cause that was lost for good.
  uint64_t written = 0, retired = 0, orphans = 0;
  // Of QuorumWorkload. `required`: how often a read had to return a particular write.
  uint64_t quorum_writes = 0, hinted_writes = 0, blind_writes = 0, quorum_reads = 0, required = 0;
  bool operator==(const ShardCoverage&) const = default;
};

struct SimulationStatistics {
  std::map<ShardId, ShardCoverage> shards;
  uint64_t turns = 0, crashes = 0, power_losses = 0, lost_disks = 0, map_changes = 0;
  // STRONG commands over several shards: those whose parts all succeeded, and those where only some did.
  uint64_t gathered = 0, partly_failed = 0;
  // Requests that were refused with CROSSSLOT.
  uint64_t refused_commands = 0, refused_transactions = 0;
  uint64_t trace = 0;  // combines the runs' SimulatedCluster::trace()

  bool operator==(const SimulationStatistics&) const = default;
  // Several lines, for people.
  std::string describe() const;
};

}  // namespace capstan
