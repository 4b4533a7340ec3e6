#include "server/shard/loss_decisions.h"

#include <utility>

#include "base/clock.h"
#include "server/process/log.h"
#include "server/replication/anti_entropy.h"

namespace capstan {
namespace {

using ObstacleKind = LossSurvey::Obstacle::Kind;

constexpr int64_t kDecisionTimeoutMs = 4000;
constexpr char kReplicaIsBusy[] = "a salvage or a state transfer is under way; try again";

std::string describe_obstacle(const LossSurvey::Obstacle& obstacle) {
  const std::string& node = obstacle.node;
  switch (obstacle.kind) {
    case ObstacleKind::kCopies:
      return "node " + node + " has unverified copies of " + std::to_string(obstacle.copies) +
             " lost keys; run CAPSTAN SCRUB KEEP-COPIES or DROP-COPIES on " + node + " first";
    case ObstacleKind::kUnreachable:
      return "node " + node + " is unreachable and may have the lost keys; start it, or give up its data with " +
             "CAPSTAN LEAVE " + node + " FORCE";
    case ObstacleKind::kIntact:
      return "node " + node + " has not lost all of these keys, and the repair from it is not finished; try again";
    case ObstacleKind::kNotReady:
      return "node " + node + " may have the lost keys, and is catching up or salvaging its file; try again";
    case ObstacleKind::kSilent:
      break;
  }
  return "node " + node + " may have the lost keys, and has not answered; try again";
}

}  // namespace

void LossDecisions::request(Kind kind, Done done) {
  requests_.push_back({kind, std::move(done), monotonic_ms() + kDecisionTimeoutMs});
  advance();
}

void LossDecisions::advance() {
  while (!requests_.empty()) {
    const std::optional<Result<bool>> result = attempt(requests_.front());
    if (!result) return;
    const Done done = std::move(requests_.front().done);
    requests_.pop_front();
    done(*result);
  }
}

void LossDecisions::cancel() {
  for (const Request& request : std::exchange(requests_, {}))
    request.done(Error{ErrorCode::kInvalid, "the shard is closing"});
}

std::optional<Result<bool>> LossDecisions::attempt(Request& request) {
  if (shard_.keyspace->lost().empty() && !shard_.keyspace->meta().rebuilding()) return Result<bool>(false);
  std::optional<Refusal> refusal = check_own_replica(request.kind);
  if (!refusal && shard_.clustered && request.kind != Kind::kDropCopies) refusal = check_other_replicas(request);
  if (!refusal) return apply(request.kind);
  request.reason = std::move(refusal->reason);
  if (!refusal->final && monotonic_ms() < request.deadline_ms) return std::nullopt;
  return Result<bool>(Error{ErrorCode::kInvalid, request.reason});
}

std::optional<LossDecisions::Refusal> LossDecisions::check_own_replica(Kind kind) {
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  if (keyspace.meta().rebuilding()) return Refusal{kReplicaIsBusy, false};
  if (kind != Kind::kAcceptLoss) return std::nullopt;
  if (const uint64_t copies = count_unverified_copies(keyspace); copies > 0) {
    return Refusal{"this node has unverified copies of " + std::to_string(copies) +
                   " lost keys; run CAPSTAN SCRUB KEEP-COPIES or DROP-COPIES first"};
  }
  if (keyspace.damage().needs_salvage()) return Refusal{kReplicaIsBusy};  // the copies cannot be counted
  return std::nullopt;
}

std::optional<LossDecisions::Refusal> LossDecisions::check_other_replicas(Request& request) {
  if (!shard_.member || !is_whole(shard_.member->recovery())) return Refusal{kReplicaIsBusy, false};
  SelfRepair& repair = shard_.member->anti_entropy().self_repair();
  if (!std::exchange(request.surveyed, true)) repair.survey().restart();
  const auto copies = request.kind == Kind::kAcceptLoss ? LossSurvey::Copies::kProtect : LossSurvey::Copies::kIgnore;
  const std::optional<LossSurvey::Obstacle> obstacle = repair.poll_survey(copies, boot_ns());
  if (!obstacle) return std::nullopt;
  // Every round begins with silence, which says less than the previous round's answer.
  if (obstacle->kind == ObstacleKind::kSilent && request.answered) return Refusal{request.reason, false};
  request.answered = obstacle->kind != ObstacleKind::kSilent;
  return Refusal{describe_obstacle(*obstacle), obstacle->kind <= ObstacleKind::kUnreachable};
}

Result<bool> LossDecisions::apply(Kind kind) try {
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  const std::string prefix = "shard " + std::to_string(shard_.id) + ": ";
  switch (kind) {
    case Kind::kAcceptLoss:
      accepted_ranges_ += keyspace.lost().size();
      keyspace.damage().forget_lost({0, UINT64_MAX});
      log_warning(prefix + "the loss of its damaged keys is accepted");
      break;
    case Kind::kKeepCopies:
      keyspace.damage().trust_copies();
      log_warning(prefix + "its unverified copies of lost keys now count as current");
      break;
    case Kind::kDropCopies:
      for (const auto& range : keyspace.lost().ranges()) keyspace.damage().install_lost(range);
      log_warning(prefix + "its unverified copies of lost keys are deleted");
      break;
  }
  return true;
} catch (const lmdb_store::DamagedData&) {
  return Error{ErrorCode::kInvalid, kReplicaIsBusy};
}

}  // namespace capstan
