#include "simulation/phase_faults.h"

#include <algorithm>

#include "server/execution/transactions/transaction_manager.h"
#include "server/shard/transactions/participant.h"

namespace capstan {

void PhaseFaults::after(int64_t milliseconds, std::function<void()> action) {
  actions_.emplace(cluster_.now() + milliseconds * consensus::kMillisecond, std::move(action));
}

void PhaseFaults::step(uint64_t committed) {
  constexpr uint64_t kCommitsBetweenPlans = 15;
  committed_ = committed;
  while (!actions_.empty() && actions_.begin()->first <= cluster_.now()) actions_.extract(actions_.begin()).mapped()();
  if (cluster_.now() < next_plan_ && (plan_ || committed < committed_at_fault_ + kCommitsBetweenPlans)) return;
  plan_ = fixed_plan_ ? *fixed_plan_ : draw_plan();
  has_caused_doubt_ = false;
  next_plan_ = cluster_.now() + 400 * consensus::kMillisecond;
}

FaultPlan PhaseFaults::draw_plan() {
  const auto draw = [this] {
    return std::tuple(static_cast<FaultPlan::Phase>(random_.below(FaultPlan::kPhases)),
                      static_cast<FaultPlan::Victim>(random_.below(2)),
                      static_cast<FaultPlan::Fault>(random_.below(FaultPlan::kFaults)));
  };
  auto first = draw();
  for (int tries = 0; tries < 20 && coverage_.contains(first); ++tries) first = draw();
  FaultPlan plan{std::get<0>(first), {{std::get<1>(first), std::get<2>(first)}}};
  if (random_.chance(0.5))
    plan.faults.emplace_back(static_cast<FaultPlan::Victim>(random_.below(3)), std::get<2>(draw()));
  plan.awaits_open_writer = plan.phase == FaultPlan::Phase::kExecuting && random_.chance(0.3);
  return plan;
}

bool PhaseFaults::is_open_writer(ShardId shard, const TransactionId& id) {
  const SimulatedNode* const leader = cluster_.any_leader(shard);
  const Branch* const branch =
      leader == nullptr ? nullptr : leader->process->shard(shard).participant().table().find(id);
  return branch != nullptr && branch->state == Branch::State::kOpen && branch->writes && has_writes(*branch->writes);
}

std::vector<ShardId> PhaseFaults::find_coordinated(SimulatedNode& node, const FaultPlan& plan) {
  std::vector<ShardId> found;
  node.process->for_each_attempt([&](const TransactionAttempt& attempt) {
    const Coordinator& coordinator = attempt.coordinator();
    using enum Coordinator::Phase;
    constexpr Coordinator::Phase kByPlan[] = {kExecuting, kPreparing, kDeciding, kCommitting};
    if (coordinator.phase() != kByPlan[static_cast<size_t>(plan.phase)] || !random_.chance(0.5)) return;
    std::vector<ShardId> shards = attempt.requests()[0]->shards;
    std::erase(shards, coordinator.header().id.home);
    if (shards.empty()) return;
    std::swap(shards[0], shards[random_.below(shards.size())]);
    if (plan.awaits_open_writer && !is_open_writer(shards[0], coordinator.header().id)) return;
    shards.insert(shards.begin(), coordinator.header().id.home);
    found = std::move(shards);
  });
  return found;
}

std::vector<ShardId> PhaseFaults::find_in_doubt(SimulatedNode& node) const {
  for (ShardId shard = 0; shard < cluster_.shards(); ++shard) {
    for (const auto& [id, branch] : node.process->shard(shard).participant().table().branches()) {
      if (branch.state == Branch::State::kPrepared && (branch.asks_home || branch.opened_ms == 0))
        return {id.home, shard};
    }
  }
  return {};
}

// A branch comes into doubt only through an earlier fault.
void PhaseFaults::look_at(SimulatedNode& node) {
  using enum FaultPlan::Fault;
  using enum FaultPlan::Victim;
  if (!plan_) return;
  if (plan_->phase == FaultPlan::Phase::kInDoubt && !has_caused_doubt_) {
    has_caused_doubt_ =
        strike({FaultPlan::Phase::kDeciding, {{kParticipant, kSlowLink}, {kParticipant, kLeaderTransfer}}}, node);
  } else if (strike(*plan_, node)) {
    ++coverage_[{plan_->phase, plan_->faults[0].first, plan_->faults[0].second}];
    plan_.reset();
    committed_at_fault_ = committed_;
    next_plan_ = cluster_.now() + 700 * consensus::kMillisecond;
  }
}

// Returns false if the node has no transaction that fits the plan.
bool PhaseFaults::strike(const FaultPlan& plan, SimulatedNode& node) {
  const bool in_doubt = plan.phase == FaultPlan::Phase::kInDoubt;
  const std::vector<ShardId> shards = in_doubt ? find_in_doubt(node) : find_coordinated(node, plan);
  std::vector<SimulatedNode*> leaders(shards.size());
  std::ranges::transform(shards, leaders.begin(), [this](ShardId shard) { return cluster_.any_leader(shard); });
  const auto is_missing = [&](const auto& fault) { return static_cast<size_t>(fault.first) >= shards.size(); };
  if (std::ranges::contains(leaders, nullptr) || std::ranges::any_of(plan.faults, is_missing)) return false;
  // Most faults should hit one role and spare the other.
  if (leaders[0] == leaders[1] && random_.chance(0.9)) return false;
  for (const auto& each : plan.faults) {
    const auto victim = static_cast<size_t>(each.first);
    const auto action = [this, fault = each.second, leader = leaders[victim], shard = shards[victim],
                         peer = leaders[victim == 0 ? 1 : 0]] { inject(fault, *leader, shard, *peer); };
    &each == plan.faults.data() ? action() : after(random_.between(0, 3), action);
  }
  return true;
}

void PhaseFaults::inject(FaultPlan::Fault fault, SimulatedNode& node, ShardId shard, const SimulatedNode& peer) {
  using Fault = FaultPlan::Fault;
  if (node.member(shard) == nullptr) return;
  const int64_t milliseconds = random_.between(20, 400);
  injector_.log("fault " + std::to_string(static_cast<int>(fault)) + " hits " + node.name + ", the leader of shard " +
                std::to_string(shard) + ", for " + std::to_string(milliseconds) + " ms");
  if (fault == Fault::kCrash || fault == Fault::kPowerFailure) {
    injector_.crash(node, fault == Fault::kPowerFailure);
    after(milliseconds, [this, &node] {
      if (!node.process && node.map) cluster_.start(node);
    });
  } else if (fault == Fault::kPartition) {
    cluster_.isolate(node);
    after(milliseconds, [this] { cluster_.heal(); });
  } else if (fault == Fault::kSlowLink) {
    cluster_.stall(node, peer, milliseconds * consensus::kMillisecond);
  } else if (fault == Fault::kLostQuorum) {
    cluster_.mute(node, shard, 2 * milliseconds * consensus::kMillisecond);
  } else if (node.member(shard)->serves()) {
    std::vector<SimulatedNode*> others = cluster_.homes(shard);
    std::erase(others, &node);
    if (others.empty()) return;
    cluster_.interrupt(node);
    static_cast<void>(node.member(shard)->transfer(others[random_.below(others.size())]->name, boot_ns()));
  }
}

}  // namespace capstan
