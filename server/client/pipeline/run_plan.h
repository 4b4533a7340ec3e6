// Finds out how many of a connection's queued requests fit into one run, and whether that saves enough waits
// (docs/model.md, "Runs", rule 1). It is given the unanswered requests in their order. A short-lived value.
#pragma once

#include "server/client/pipeline/pipeline_run.h"

namespace capstan {

// The requests that runs are made of. A run takes them in their order, and leaves out none.
inline bool is_for_runs(const EffectOrder::Step& step, EffectOrder::Rules rules) {
  return step.uses_shards() ? step.is_strong() || !rules.has_levels : rules.order != PipelineOrder::kKey;
}

class RunPlan {
 public:
  // A run takes up to three commits, and its locks cost other clients something.
  static constexpr unsigned kLeastWaits = 4;

  // Without `waits_cost_commits`, only transactions across shards are worth a run.
  RunPlan(ClientHost& host, EffectOrder::Rules rules, bool waits_cost_commits)
      : host_(host), rules_(rules), waits_cost_commits_(waits_cost_commits) {}

  void add_started(const EffectOrder::Step& step, uint64_t place);
  // Returns false if the run ends before the request.
  bool add_queued(const QueuedRequest& request);

  size_t requests() const { return requests_; }
  bool pays() const { return waits_ >= kLeastWaits; }
  // More requests may fit once a LOCAL read has been answered, which is soon.
  bool will_grow() const { return will_grow_; }

 private:
  bool fits(const QueuedRequest& request);
  void count_wait(const EffectOrder::Step& step, uint64_t place);

  ClientHost& host_;
  const EffectOrder::Rules rules_;
  const bool waits_cost_commits_;
  EffectOrder others_;  // the requests outside the run, other than those of earlier runs
  bool has_local_read_ = false;
  bool will_grow_ = false;

  size_t requests_ = 0;
  size_t commands_ = 0;
  size_t weight_ = 0;
  const Task* first_on_keys_ = nullptr;
  Consistency options_;

  // --- if the requests went one by one
  EffectOrder in_flight_;
  bool has_write_in_flight_ = false;
  unsigned waits_ = 0;
};

}  // namespace capstan
