#include "server/execution/request_order.h"

#include <algorithm>

#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

unsigned level_bit(Level level) { return 1U << static_cast<unsigned>(level); }

bool may_publish(const EffectOrder::Step& step, bool notifies) {
  return step.has_script || (step.has_effect && notifies);
}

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

// ---- the summary

void EffectOrder::Requests::add(const Step& step, bool notifies) {
  publishes |= step.publishes;
  subscribes |= step.target == kChannels && !step.publishes;
  in_run |= step.in_run;
  if (!step.uses_shards()) return;
  has_script |= step.has_script;
  spans |= step.spans || (step.scans && step.is_strong());
  weak_scans |= step.scans && step.is_weak();
  used.add(step.target);
  (step.is_strong() ? strong : weak).add(step.target);
  if (step.has_effect) (step.is_strong() ? strong_writes : weak_writes).add(step.target);
  if (may_publish(step, notifies)) publishing_levels |= level_bit(step.level);
}

void EffectOrder::add(Stage& stage, const Step& step, uint64_t place, bool notifies) {
  if (step.target == kServer) return;
  is_active_ = true;
  if (step.follows_until != Step::kUnnamed) {
    if (!stage.only_unnamed) stage.only_unnamed = stage.all;
  } else if (stage.only_unnamed) {
    stage.only_unnamed->add(step, notifies);
  }
  stage.all.add(step, notifies);
  if (!step.uses_shards()) return;
  uint64_t& first = step.is_strong() ? stage.first_strong_place : stage.first_weak_place;
  first = std::min(first, place);
}

// ---- the rules

bool EffectOrder::must_wait(const Step& next, Rules rules) const {
  if (!is_active_ || next.is_independent) return false;
  if (rules.order != PipelineOrder::kKey)
    return follows(started_.all, true, next, rules) || follows(queued_.all, false, next, rules);
  rules.order = PipelineOrder::kConnection;
  return follows_by_key(started_, true, next, rules) || follows_by_key(queued_, false, next, rules);
}

bool EffectOrder::must_wait_in_run(const Step& next, Rules rules) const {
  if (rules.order != PipelineOrder::kKey) return is_active_;
  return started_.all.strong.any() || queued_.all.strong.any() || must_wait(next, rules);
}

// The orders `connection`, `strong` and `shard`.
bool EffectOrder::follows(const Requests& earlier, bool have_started, const Step& next, Rules rules) {
  if (!earlier.any()) return false;
  if (earlier.spans || earlier.weak_scans || next.spans || next.scans) return true;
  const bool passes_strong = rules.has_levels && next.is_plain_local_read();
  if (earlier.in_run && !passes_strong) return true;
  const Shards& own_path = passes_strong && !earlier.has_script ? earlier.weak : earlier.used;
  if (!have_started && next.uses_shards() && own_path.may_include(next.target) &&
      !is_mutant(TransactionMutant::kPassesQueuedRequests))
    return true;
  // Each level may run on another node, which publishes the command's messages.
  const bool follows_messages = (earlier.publishing_levels & ~level_bit(next.level)) != 0;
  const bool orders_shards = rules.order != PipelineOrder::kShard;

  // Reads pass each other, because ordering them would slow down every pipeline of GETs.
  if (!next.has_effect) {
    if (!next.uses_shards()) return false;
    if (earlier.has_script && earlier.used.any_besides(next.target)) return orders_shards || follows_messages;
    return orders_shards && next.is_strong() && earlier.strong_writes.any_besides(next.target) &&
           !is_mutant(TransactionMutant::kReadsPassWrites);
  }
  if (next.target == kChannels)
    return (earlier.used.any() && !is_mutant(TransactionMutant::kMessagesPassWrites)) || !have_started;
  if (earlier.publishes || earlier.subscribes || next.target == kServer || follows_messages) return true;
  if (next.publishes) return earlier.used.any_besides(next.target);
  if (!orders_shards) return false;
  const bool passes_weak = rules.order == PipelineOrder::kStrong && next.is_weak() && earlier.publishing_levels == 0 &&
                           !may_publish(next, rules.notifies);
  return (passes_weak ? earlier.strong : earlier.used).any_besides(next.target);
}

// The order `key`. STRONG and weak requests share no path in it.
bool EffectOrder::follows_by_key(const Stage& stage, bool have_started, const Step& next, Rules rules) {
  const Requests& earlier = stage.all;
  if (next.is_publication()) return follows(earlier, have_started, next, rules);
  const Requests& unnamed = stage.only_unnamed ? *stage.only_unnamed : earlier;
  const bool is_named = next.follows_until != Step::kUnnamed;
  if (follows(is_named ? unnamed : earlier, have_started, next, rules)) return true;
  if (!next.uses_shards()) return false;
  if (next.is_strong()) {
    if (stage.first_weak_place < next.follows_until || unnamed.weak.any()) return true;
    if (earlier.spans || earlier.in_run || ((next.spans || next.scans) && earlier.strong.any())) return true;
    if (!have_started && earlier.strong.may_include(next.target)) return true;
    return (next.has_effect ? earlier.strong : earlier.strong_writes).any_besides(next.target) &&
           (next.has_effect || !is_mutant(TransactionMutant::kReadsPassWrites));
  }
  if (!next.is_plain_local_read() && (stage.first_strong_place < next.follows_until || unnamed.strong.any()))
    return true;
  if (next.has_effect ? earlier.weak_scans : next.scans && earlier.weak_writes.any()) return true;
  return !have_started && (next.has_effect ? earlier.weak : earlier.weak_writes).may_include(next.target) &&
         !is_mutant(TransactionMutant::kPassesQueuedRequests);
}

}  // namespace capstan
