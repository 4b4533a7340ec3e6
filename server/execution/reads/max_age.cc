#include "server/execution/reads/max_age.h"

#include <algorithm>

#include "base/clock.h"
#include "base/mutant.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/replica/replica_view.h"

namespace capstan {

// The Raft log shows only how old the STRONG writes are, because a quorum write may take any time to settle.
bool meets_max_age(Task& task, Shard& shard) {
  using consensus::kMillisecond;
  consensus::Time& since = task.freshness.current_since_ns;
  if (since < 0) since = std::max<int64_t>(boot_ns() - task.consistency.max_age_ms * kMillisecond, 0);
  if (!shard.replica().current_since(since)) return false;
  if (shard.quorums() == nullptr) return true;
  if (is_mutant(MaxAgeMutant::kAssumesSettlingTime) && since + 1000 * kMillisecond <= boot_ns()) return true;
  return shard.quorums()->coordinator().fresh_since(since / kMillisecond + 1);
}

}  // namespace capstan
