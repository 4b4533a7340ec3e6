#include "server/execution/request_order.h"

#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

unsigned earlier_on_other_branches(RequestPath path, Level level, bool writes) {
  if (path == RequestPath::kFromClock) return kAnyUnanswered;
  if (!is_ordered(level, writes)) return 0;
  if (level == Level::kStrong) {
    // A leader keeps the order of STRONG requests, but a new one knows nothing of those that this node has evaluated.
    const bool changes_leader = path != RequestPath::kHere && !is_mutant(TransactionMutant::kOvertakesOwnLog);
    return kWeakReadElsewhere | kWeakWriteElsewhere | (changes_leader ? kStrongHere : 0U);
  }
  if (path == RequestPath::kHere) return kAnyUnanswered;
  // A write waits for reads too, because they may be sent again.
  return kStrongHere | kStrongElsewhere | (writes ? kWeakReadElsewhere : 0U) |
         (path == RequestPath::kChained ? 0U : kWeakWriteElsewhere);
}

}  // namespace

unsigned must_follow(RequestPath path, const BasicConsistency& consistency, bool writes) {
  constexpr unsigned kStrong = kStrongHere | kStrongElsewhere;
  const unsigned kinds = earlier_on_other_branches(path, consistency.level, writes);
  if (!consistency.is_ordered_by_key) return kinds;
  return kinds & (consistency.level == Level::kStrong ? kStrong : ~kStrong);
}

bool converted_request_waits() { return !is_mutant(TransactionMutant::kConvertedRequestsOvertake); }

}  // namespace capstan
