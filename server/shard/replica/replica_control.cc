#include "server/shard/replica/replica_control.h"

#include <utility>

#include "server/replication/anti_entropy.h"

namespace capstan {

Result<> ReplicaControl::transfer_leadership(std::string_view node, Time now) {
  if (node == member_.leader()) return {};
  if (!member_.serves()) return Error{ErrorCode::kExists, "TRYAGAIN the leadership of the shard is moving"};
  const Result<> begun = member_.transfer(node, now);
  return begun ? begun : Error{begun.error().code, "ERR " + begun.error().message};
}

void ReplicaControl::drive_move(cluster::MovePhase phase, const std::string& node, Time now) {
  member_.writers().restart_exchange();
  // A restarted replica learns only from a new Raft entry what has settled.
  if (phase == cluster::MovePhase::kJoint) member_.settle_all(now);
  if (phase == cluster::MovePhase::kForced) member_.force_sole_voter(node, now);
}

std::optional<consensus::Index> ReplicaControl::settle_applied(Time now) {
  if (member_.unsettled().is_backlog() || !member_.settle(now)) return std::nullopt;
  return member_.unsettled().empty() ? member_.applied() : member_.group().log().last();
}

void ReplicaControl::set_repair_interval(int64_t interval_ms) { member_.anti_entropy().set_interval(interval_ms); }

void ReplicaControl::request_repair(const RepairMessage& request, std::function<void(const RepairMessage&)> answers,
                                    Time now) {
  member_.anti_entropy().request(request, std::move(answers), now);
}

void ReplicaControl::avoid_last_resorts(const std::vector<std::string>& nodes, Time now) {
  member_.set_last_resorts(nodes);
  if (!member_.serves() || !member_.is_last_resort(member_.leader())) return;
  std::vector<std::string> voters;
  for (const consensus::Member& voter : member_.group().configuration().voters()) voters.push_back(voter.node);
  for (const std::string& voter : voters) member_.prefer_leader(voter, now);
}

}  // namespace capstan
