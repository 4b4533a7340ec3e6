#include "server/client/pipeline/effect_order.h"

#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {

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
