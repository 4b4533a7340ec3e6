#include "server/client/pipeline/run_plan.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/execution/transactions/transaction_queue.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

bool has_all_leaders(const QueuedRequest& request, ClientHost& host) {
  const RunHomes& homes = host.run_homes();
  const uint32_t target = request.step.target;
  if (target != EffectOrder::kSeveralShards) return !request.step.uses_shards() || homes.has_leader(target);
  bool all = true;
  request.task->for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    for_each_key(spec, words, [&](size_t i) { all &= homes.has_leader(host.router().shard_of(words[i])); });
    if (spec.scope == Scope::kEveryShard)
      all &= std::ranges::all_of(host.slot_table().ranges(),
                                 [&](const auto& each) { return homes.has_leader(each.shard); });
  });
  return all;
}

}  // namespace

void RunPlan::add_started(const EffectOrder::Step& step, uint64_t place) {
  if (step.in_run) return;
  others_.add_started(step, place, rules_.notifies);
  has_local_read_ |= step.is_plain_local_read();
}

bool RunPlan::add_queued(const QueuedRequest& request) {
  if (!is_for_runs(request.step, rules_)) {
    others_.add_queued(request.step, request.place(), rules_.notifies);
    return true;
  }
  if (!request.may_join || !request.refusal.empty() || request.table_epoch != host_.slot_table().epoch()) return false;
  if (others_.must_wait_in_run(request.step, rules_)) {
    will_grow_ = has_local_read_;
    return false;
  }
  if (!fits(request)) return false;
  ++requests_;
  count_wait(request.step, request.place());
  return true;
}

bool RunPlan::fits(const QueuedRequest& request) {
  const Task& task = *request.task;
  if (request.step.uses_shards()) {
    if (first_on_keys_ == nullptr) first_on_keys_ = &task;
    if (!PipelineRun::are_alike(*first_on_keys_, task) || !PipelineRun::merge_options(options_, task.consistency))
      return false;
  }
  commands_ += std::max<size_t>(task.commands().size(), 1);
  weight_ += batch_weight(task, host_.router());
  return commands_ <= RunPolicy::kMaxCommands && weight_ <= PipelineRun::kMaxBytes && has_all_leaders(request, host_);
}

// Reads pass a publication, so it needs no run among them.
void RunPlan::count_wait(const EffectOrder::Step& step, uint64_t place) {
  if (step.is_publication() && !has_write_in_flight_) return;
  if (in_flight_.must_wait(step, rules_)) {
    const bool saves_commit = step.spans || (waits_cost_commits_ && (has_write_in_flight_ || step.has_effect));
    waits_ += saves_commit ? 1 : 0;
    in_flight_.clear();
    has_write_in_flight_ = false;
  }
  in_flight_.add_started(step, place, rules_.notifies);
  has_write_in_flight_ |= step.has_effect && step.uses_shards();
}

}  // namespace capstan
