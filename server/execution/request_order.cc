#include "server/execution/request_order.h"

#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {

unsigned must_follow(RequestPath path, Level level, bool writes) {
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

bool converted_request_waits() { return !is_mutant(TransactionMutant::kConvertedRequestsOvertake); }

bool EffectOrder::must_wait(const Step& next, Rules rules) const {
  if (!is_active() || next.is_independent) return false;
  if (spans_ || next.spans) return true;
  if (!next.has_effect) return next.target <= kSeveralShards && read_must_wait(next, rules);
  if (next.target == kChannels) return used_.any();
  if (on_channels_ || next.target == kServer) return true;
  // Each level may run on another node, which publishes the command's messages.
  if ((publishing_levels_ & ~bit(next.level)) != 0) return true;
  if (rules.order == PipelineOrder::kShard) return false;
  const bool passes_weak_commands = rules.order == PipelineOrder::kStrong && next.level != Level::kStrong &&
                                    publishing_levels_ == 0 && !may_publish(next, rules.notifies);
  return (passes_weak_commands ? used_strongly_ : used_).any_besides(next.target);
}

// Reads pass each other, because ordering them would slow down every pipeline of GETs.
bool EffectOrder::read_must_wait(const Step& next, Rules rules) const {
  const bool orders_shards = rules.order != PipelineOrder::kShard;
  if (has_script_ && used_.any_besides(next.target))
    return orders_shards || (publishing_levels_ & ~bit(next.level)) != 0;
  return orders_shards && next.level == Level::kStrong && written_strongly_.any_besides(next.target) &&
         !is_mutant(TransactionMutant::kReadsPassWrites);
}

}  // namespace capstan
