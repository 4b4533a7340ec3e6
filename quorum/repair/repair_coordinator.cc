#include "quorum/repair/repair_coordinator.h"

#include <algorithm>
#include <utility>

namespace capstan {

RepairCoordinator::RepairCoordinator(RepairHost& host, const RepairParticipant& local, Observer compared, uint64_t seed,
                                     int64_t now_ms)
    : host_(host),
      local_(local),
      compared_(std::move(compared)),
      random_(seed),
      jitter_percent_(random_.between(0, 25)),
      last_run_ms_(now_ms) {}

bool RepairCoordinator::repairing() const {
  return (run_ && run_->awaited) ||
         std::any_of(requests_.begin(), requests_.end(), [](const Request& request) { return request.delegated; });
}

void RepairCoordinator::receive(std::string_view node, const RepairMessage& message, int64_t now_ms) {
  if (message.kind == Kind::kRequest) {
    enqueue(node, message, now_ms);
  } else if (comparison_) {
    comparison_->receive(node, message, now_ms);
    check_comparison(now_ms);
  } else if (run_ && run_->awaited->node == node && run_->awaited->id == message.id) {
    take_progress(message, now_ms);
  }
}

void RepairCoordinator::enqueue(std::string_view node, const RepairMessage& message, int64_t now_ms) {
  const Request request{std::string(node), message.id, message.force, message.delegated, now_ms};
  if (requests_.size() >= kMaxRequests) return answer(request, Kind::kReport, {"too many repairs are waiting"});
  if (!request.delegated && !host_.may_coordinate()) return answer(request, Kind::kRetry);
  requests_.push_back(request);
  answer(request, Kind::kWorking);
}

void RepairCoordinator::answer(const Request& request, Kind kind, const RepairReport& report) {
  if (request.node) host_.send(*request.node, {.kind = kind, .id = request.id, .report = report});
}

void RepairCoordinator::tick(int64_t now_ms) {
  if (requests_.empty()) {
    const bool due = interval_ms_ > 0 && now_ms - last_run_ms_ >= interval_ms_ * (100 + jitter_percent_) / 100;
    if (!due || !host_.may_coordinate()) return;
    requests_.push_back({std::nullopt});
  }
  if (now_ms >= heartbeat_ms_) {
    heartbeat_ms_ = now_ms + kRepairHeartbeatMs;
    for (const Request& request : requests_) answer(request, Kind::kWorking);
  }
  if (!run_) return start_run(now_ms);
  if (comparison_) {
    comparison_->tick(now_ms);
    return check_comparison(now_ms);
  }
  const Awaited& awaited = *run_->awaited;
  if (!host_.connected(awaited.node) || now_ms - awaited.heard_ms > kRepairSilenceMs) {
    fail(awaited.node + " stopped answering", now_ms);
  }
}

void RepairCoordinator::start_run(int64_t now_ms) {
  constexpr int64_t kLeadershipTransferMs = 5000;
  const Request& request = requests_.front();
  if (host_.may_coordinate()) {
    run_ = Run{host_.term(), host_.traffic()};
    comparison_.emplace(host_, local_, random_.next(), now_ms);
  } else if (!request.delegated || now_ms - request.received_ms > kLeadershipTransferMs) {
    answer(request, Kind::kRetry);
    requests_.pop_front();
  }
}

void RepairCoordinator::check_comparison(int64_t now_ms) {
  if (!still_leads()) {
    comparison_->cancel();
    return end_run(Kind::kRetry, now_ms);
  }
  if (comparison_->state() == ReplicaComparison::State::kRunning) return;
  if (comparison_->state() == ReplicaComparison::State::kFailed) {
    return fail("the replicas found no common point to compare at", now_ms);
  }
  run_->nodes = comparison_->nodes();
  const std::optional<ReplicaCounts> counts = count_replicas();
  if (!counts) return end_run(Kind::kRetry, now_ms);
  if (run_->nodes.size() == 1 && counts->voters > 1) return fail("no other replica is available", now_ms);
  RepairReport& report = run_->report;
  report.compared_replicas = run_->nodes.size();
  report.unavailable_replicas = counts->replicas - run_->nodes.size();
  report.skipped_keys = comparison_->skipped_keys();
  adopt_plan(plan_repair(comparison_->differences(), *counts, requests_.front().force), counts->compared_voters);
  comparison_.reset();
  compared_(report);
  next_order(now_ms);
}

// Returns nullopt if the membership has changed, so that the compared nodes are not voters followed by non-voters.
std::optional<ReplicaCounts> RepairCoordinator::count_replicas() const {
  const std::vector<std::string> voters = host_.voters();
  const std::vector<std::string> non_voters = host_.non_voters();
  const auto is_in = [](const std::vector<std::string>& list) {
    return [&list](const std::string& node) { return std::ranges::contains(list, node); };
  };
  const std::vector<std::string>& nodes = run_->nodes;
  const auto end_of_voters = std::find_if_not(nodes.begin(), nodes.end(), is_in(voters));
  if (!std::all_of(end_of_voters, nodes.end(), is_in(non_voters))) return std::nullopt;
  return ReplicaCounts{voters.size() + non_voters.size(), voters.size(),
                       static_cast<size_t>(end_of_voters - nodes.begin())};
}

// A leader that differs steps down at once if some voter is right in every bucket. Else it repairs the followers first.
void RepairCoordinator::adopt_plan(RepairPlan plan, size_t compared_voters) {
  run_->report.differing_buckets = plan.differing_buckets;
  run_->report.unresolved_buckets = plan.unresolved_buckets;
  if (plan.repairs(0)) {
    if (compared_voters == 1) run_->report.error = "the leader differs, and no other voter can take over";
    for (size_t replica = 1; replica < compared_voters; ++replica) {
      run_->successor = replica;
      if (!plan.repairs(replica)) return;
    }
  }
  std::erase_if(plan.orders, [](const RepairPlan::Order& order) { return order.target == 0; });
  run_->orders = std::move(plan.orders);
}

void RepairCoordinator::next_order(int64_t now_ms) {
  Run& run = *run_;
  if (run.orders.empty() && run.successor == 0) return end_run(Kind::kReport, now_ms);
  if (!still_leads()) return fail("the leader changed during the repair", now_ms);
  // The replicas that outvoted the target have to serve while it is repaired.
  for (const std::string& node : run.nodes) {
    if (!host_.connected(node)) return fail(node + " stopped answering", now_ms);
  }
  const uint64_t id = random_.next();
  if (run.orders.empty()) {
    const Request& request = requests_.front();
    if (request.delegated) return fail("the new leader differs from the majority too", now_ms);
    run.awaited = Awaited{run.nodes[std::exchange(run.successor, 0)], id, now_ms, true};
    return host_.send(run.awaited->node, {.kind = Kind::kRequest, .id = id, .force = request.force, .delegated = true});
  }
  RepairPlan::Order& order = run.orders.back();
  run.awaited = Awaited{run.nodes[order.target], id, now_ms, false};
  host_.send(run.awaited->node, {.kind = Kind::kRepair,
                                 .id = id,
                                 .term = run.term,
                                 .source = run.nodes[order.source],
                                 .numbers = {std::move(order.buckets)}});
  run.orders.pop_back();
}

void RepairCoordinator::take_progress(const RepairMessage& message, int64_t now_ms) {
  Awaited& awaited = *run_->awaited;
  if (message.kind == Kind::kWorking) {
    awaited.heard_ms = now_ms;
    // The successor has the request now, so it will not hand the leadership straight back.
    if (awaited.delegation && still_leads()) host_.transfer_leadership(awaited.node);
    return;
  }
  if (message.kind != Kind::kReport) {
    return fail(awaited.node + (awaited.delegation ? " did not take over as leader" : " cannot be repaired now"),
                now_ms);
  }
  run_->report.repaired_keys += message.report.repaired_keys;
  run_->report.bytes += message.report.bytes;
  if (!message.report.error.empty()) return fail(message.report.error, now_ms);
  if (awaited.delegation) {
    // The successor's comparison decided what was repaired, and may have missed replicas that this one reached.
    run_->report.compared_replicas = message.report.compared_replicas;
    run_->report.unavailable_replicas = message.report.unavailable_replicas;
    run_->report.unresolved_buckets = message.report.unresolved_buckets;
    run_->report.skipped_keys = std::max(run_->report.skipped_keys, message.report.skipped_keys);
  }
  next_order(now_ms);
}

void RepairCoordinator::fail(std::string error, int64_t now_ms) {
  run_->report.error = std::move(error);
  end_run(Kind::kReport, now_ms);
}

void RepairCoordinator::end_run(Kind kind, int64_t now_ms) {
  run_->report.bytes += host_.traffic() - run_->traffic_before;
  answer(requests_.front(), kind, run_->report);
  requests_.pop_front();
  comparison_.reset();
  run_.reset();
  last_run_ms_ = now_ms;
}

}  // namespace capstan
