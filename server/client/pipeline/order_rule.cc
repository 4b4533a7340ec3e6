#include "server/client/pipeline/order_rule.h"

#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

bool visits_shards(const RequestStep& step) { return step.spans || step.scans; }

bool may_publish(const RequestStep& step, OrderRules rules) {
  return step.uses_shards() && (step.has_script || (step.has_effect && rules.notifies));
}

bool uses_other_shard(const RequestStep& earlier, const RequestStep& next) {
  return earlier.uses_shards() && (earlier.target != next.target || earlier.target == RequestStep::kSeveralShards);
}

// Whether `next` could reach a common shard first.
bool could_overtake(const RequestStep& earlier, const RequestStep& next) {
  const uint32_t wider = std::max(earlier.target, next.target);
  return earlier.stage == RequestStep::Stage::kQueued && !is_mutant(TransactionMutant::kPassesQueuedRequests) &&
         (wider == RequestStep::kSeveralShards || (earlier.target == next.target && next.uses_shards()));
}

// Each level may run on another node, which publishes the command's messages.
bool publishes_elsewhere(const RequestStep& earlier, const RequestStep& next, OrderRules rules) {
  return may_publish(earlier, rules) && earlier.level != next.level;
}

// Reads pass each other, because ordering them would slow down every pipeline of GETs.
bool read_follows(const RequestStep& earlier, const RequestStep& read, OrderRules rules) {
  if (!read.uses_shards() || !uses_other_shard(earlier, read)) return false;
  if (rules.order == PipelineOrder::kShard) return earlier.has_script && publishes_elsewhere(earlier, read, rules);
  return earlier.has_script || (earlier.has_effect && earlier.is_strong() && read.is_strong() &&
                                !is_mutant(TransactionMutant::kReadsPassWrites));
}

bool write_follows(const RequestStep& earlier, const RequestStep& write, OrderRules rules) {
  if (!earlier.uses_shards() || earlier.publishes || publishes_elsewhere(earlier, write, rules)) return true;
  if (!uses_other_shard(earlier, write)) return false;
  if (rules.order == PipelineOrder::kConnection || write.publishes || !write.uses_shards()) return true;
  return rules.order == PipelineOrder::kStrong &&
         (earlier.is_strong() || write.is_strong() || may_publish(earlier, rules) || may_publish(write, rules));
}

// The orders `connection`, `strong` and `shard`. The channels keep the order of the commands that have started.
bool follows(const RequestStep& earlier, const RequestStep& next, OrderRules rules) {
  if (visits_shards(earlier) || visits_shards(next)) return true;
  const bool passes_strong = rules.has_levels && next.is_plain_local_read();
  if (earlier.stage == RequestStep::Stage::kInRun && !passes_strong) return true;
  if (could_overtake(earlier, next) && (!passes_strong || earlier.is_weak() || earlier.has_script)) return true;
  if (!next.has_effect) return read_follows(earlier, next, rules);
  if (next.target != RequestStep::kChannels) return write_follows(earlier, next, rules);
  return earlier.stage == RequestStep::Stage::kQueued ||
         (earlier.uses_shards() && !is_mutant(TransactionMutant::kMessagesPassWrites));
}

// The order `key`, for two requests on shards. In it, a shard keeps no order between a STRONG and a weak request.
bool follows_by_key(const RequestStep& earlier, const RequestStep& next) {
  if (earlier.is_strong() != next.is_strong())
    return !next.is_plain_local_read() && (!earlier.names_keys() || earlier.place < next.follows_until);
  if (next.is_weak()) {
    return next.has_effect ? earlier.scans || could_overtake(earlier, next)
                           : earlier.has_effect && (next.scans || could_overtake(earlier, next));
  }
  if (visits_shards(earlier) || visits_shards(next) || earlier.stage == RequestStep::Stage::kInRun) return true;
  const bool conflicts = next.has_effect || (earlier.has_effect && !is_mutant(TransactionMutant::kReadsPassWrites));
  return could_overtake(earlier, next) || (conflicts && uses_other_shard(earlier, next));
}

bool is_same_kind(const RequestStep& a, const RequestStep& b) {
  return a.stage == b.stage && a.level == b.level && a.has_effect == b.has_effect && a.has_script == b.has_script &&
         a.publishes == b.publishes && a.spans == b.spans && a.scans == b.scans && a.uses_shards() == b.uses_shards() &&
         a.names_keys() == b.names_keys();
}

}  // namespace

bool must_wait_for(const RequestStep& earlier, const RequestStep& next, OrderRules rules) {
  if (next.is_independent || earlier.target == RequestStep::kServer) return false;
  if (rules.order != PipelineOrder::kKey) return follows(earlier, next, rules);
  rules.order = PipelineOrder::kConnection;
  const bool keeps_default = next.is_publication() || !earlier.names_keys() || !next.names_keys();
  return (keeps_default && follows(earlier, next, rules)) ||
         (earlier.uses_shards() && next.uses_shards() && follows_by_key(earlier, next));
}

void EarlierSteps::add(const RequestStep& step) {
  if (step.target == RequestStep::kServer) return;
  const auto kind = std::ranges::find_if(kinds_, [&step](const RequestStep& each) { return is_same_kind(each, step); });
  if (kind == kinds_.end()) return kinds_.push_back(step);
  if (kind->target != step.target) kind->target = RequestStep::kSeveralShards;
  kind->place = std::min(kind->place, step.place);
}

bool EarlierSteps::hold_up(const RequestStep& next, OrderRules rules) const {
  return any([&](const RequestStep& each) { return must_wait_for(each, next, rules); });
}

}  // namespace capstan
