#include "simulation/strong_workload.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

bool has_flag(const CommandWords& words, uint32_t flag) { return (find_command(words[0])->flags & flag) != 0; }

// Notes where in the Raft log the shard's last evaluation stands.
void locate_attempt(Shard& shard, const GroupMember& member, bool timed_out, SimulationHistory::Attempt& attempt) {
  Evaluation& evaluation = shard.records().evaluation();
  const bool saw_uncommitted = timed_out || evaluation.saw_pending() || evaluation.saw_unsettled();
  attempt.position = saw_uncommitted ? member.group().log().last() : member.group().commit();
  attempt.at_follower = !member.group().leads();
  if (attempt.at_follower) attempt.position = member.applied();
  attempt.entry.term = member.group().term();
  attempt.wrote = !timed_out && !evaluation.effects().empty();
  if (!attempt.wrote) return;
  const Record& record = evaluation.effects().record();
  attempt.position = record.dot.number;
  Encoder out(attempt.entry.record);
  encode_record(record, member.retired_writers().shorten(record.context), out);
}

}  // namespace

void StrongWorkload::fail(const Request& request, const std::string& violation) {
  if (!violation_.empty()) return;
  violation_ = describe_commands(request.plan.commands) + " through " + request.entry_node->name + " " + violation;
}

void StrongWorkload::send(const SimulatedNode& node, PlannedRequest plan, int64_t timeout_ms) {
  Request& request = requests_.emplace_back(Request{std::move(plan), &node});
  for (const auto& [shard, commands] : request.plan.parts) {
    std::vector<Operation>& operations = monitors_[shard].history().operations;
    request.operations[shard] = operations.size();
    operations.push_back({{}, commands, cluster_.now()});
  }
  const uint64_t client = requests_.size();
  ++unanswered_;
  const auto on_reply = [this, &request](const SimulatedReply& reply) {
    --unanswered_;
    answered(request, reply);
  };
  cluster_.enter(node).submit({client, {{.timeout_ms = timeout_ms}}, request.plan.commands, true}, on_reply);
}

// ---- evaluations

// Returns nullptr, and fails the run, if the request has no keys in that shard.
StrongWorkload::Operation* StrongWorkload::find_operation(const Request& request, ShardId shard) {
  const auto found = request.operations.find(shard);
  if (found != request.operations.end()) return &monitors_[shard].history().operations[found->second];
  fail(request, "must not reach shard " + std::to_string(shard));
  return nullptr;
}

void StrongWorkload::evaluated(const SimulatedNode& node, Shard& shard, uint64_t client, std::string_view reply) {
  Operation* const operation =
      client - 1 >= requests_.size() ? nullptr : find_operation(requests_[client - 1], shard.id());
  if (operation == nullptr) return;
  const std::vector<CommandWords>& commands = operation->commands;
  SimulationHistory::Attempt& attempt = operation->attempts[node.index];
  if (attempt.replies.size() == commands.size()) attempt = {};
  attempt.replies.emplace_back(reply);
  if (attempt.replies.size() < commands.size()) return;
  const bool timed_out = reply == "*-1\r\n" && commands.size() == 1 && has_flag(commands[0], kBlocking);
  locate_attempt(shard, *node.member(shard.id()), timed_out, attempt);
  // A read may be repeated even if it has written the resolution of a conflict.
  const auto writes = [](const CommandWords& words) { return has_flag(words, kWrite); };
  if (!attempt.wrote || std::none_of(commands.begin(), commands.end(), writes)) return;
  // A deposed leader may get its copy after the next leader.
  if (attempt.entry.term < operation->entry.term) return operation->replaced.push_back(attempt);
  if (operation->wrote) operation->replaced.push_back(*operation);
  static_cast<SimulationHistory::Attempt&>(*operation) = attempt;
}

void StrongWorkload::blocked(ShardId shard, uint64_t client) {
  if (Operation* const operation = find_operation(requests_[client - 1], shard)) operation->blocked = true;
  ++monitors_[shard].coverage().blocked;
}

// ---- replies

void StrongWorkload::answered(const Request& request, const SimulatedReply& reply) {
  if (request.operations.empty()) {
    if (reply.connection_lost) return;
    if (!reply.bytes.starts_with("-CROSSSLOT")) return fail(request, "is not refused, but answered " + reply.bytes);
    ++(request.plan.commands.size() == 1 ? statistics_.refused_commands : statistics_.refused_transactions);
  } else if (request.operations.size() == 1 || reply.connection_lost) {
    for (const auto& [shard, position] : request.operations) part_answered(request, shard, reply);
  } else {
    split_command_answered(request, reply);
  }
}

void StrongWorkload::split_command_answered(const Request& request, const SimulatedReply& reply) {
  std::map<ShardId, std::string> successes;
  std::vector<std::string> errors;
  for (const SimulatedReply& part : reply.parts) {
    part_answered(request, part.shard, part);
    if (part.uncertain() && !reply.uncertain()) return fail(request, "hides an uncertain part behind " + reply.bytes);
    if (part.uncertain() || part.refused()) {
      errors.push_back(part.bytes);
    } else {
      successes[part.shard] = part.bytes;
    }
  }
  if (successes.size() + errors.size() != request.operations.size()) fail(request, "is not split into all its shards");
  if (!violation_.empty()) return;
  // A refusal would say that no part of a write has taken effect.
  const auto is_reported = [&](const std::string& error) {
    return reply.bytes == error ||
           (!successes.empty() && reply.uncertain() && reply.bytes.ends_with(error.substr(error.find(' '))));
  };
  const bool is_right =
      errors.empty() ? reply.bytes == request.plan.joined_reply(successes) : std::ranges::any_of(errors, is_reported);
  if (!is_right) return fail(request, "is gathered wrongly into " + reply.bytes);
  statistics_.gathered += errors.empty();
  statistics_.partly_failed += !errors.empty() && !successes.empty();
}

void StrongWorkload::part_answered(const Request& request, ShardId shard, const SimulatedReply& reply) {
  Operation* const operation = find_operation(request, shard);
  if (operation == nullptr) return;
  ShardCoverage& coverage = monitors_[shard].coverage();
  operation->end = cluster_.now();
  if (reply.uncertain() || reply.refused()) {
    operation->fate = reply.uncertain() ? Operation::Fate::kUnknown : Operation::Fate::kRefused;
    ++(reply.uncertain() ? coverage.unknown : coverage.refused);
    return;
  }
  const SimulationHistory::Attempt attempt =
      monitors_[shard].history().has_committed(*operation) ? *operation : operation->attempts[reply.node];
  if (reply.bytes != std::accumulate(attempt.replies.begin(), attempt.replies.end(), std::string()))
    return fail(request, "gets a reply that shard " + std::to_string(shard) + " did not give: " + reply.bytes);
  if (operation->wrote && !attempt.wrote) operation->replaced.push_back(*operation);
  static_cast<SimulationHistory::Attempt&>(*operation) = attempt;
  operation->fate = Operation::Fate::kApplied;
  ++coverage.applied;
  coverage.served += operation->blocked && operation->wrote;
  coverage.forwarded += reply.node != request.entry_node->index;
  coverage.without_replica += request.entry_node->member(shard) == nullptr;
  const GroupMember* const leader = cluster_.nodes()[reply.node].member(shard);
  coverage.at_follower += attempt.at_follower;
  coverage.late += leader != nullptr && !attempt.at_follower && !leader->leads_in(operation->entry.term);
}

}  // namespace capstan
