#include "server/shard/commands/shard_transaction.h"

#include <utility>

#include "server/shard/commands/command_parts.h"

namespace capstan {

ShardTransaction::ShardTransaction(CommandParts& parts, Level level) : parts_(parts), level_(level) {
  parts_.missing_rows.clear();
}

std::optional<Outcome> ShardTransaction::announce(Call& call) {
  call.translate(evaluation().numbers().at(level_ == Level::kStrong));
  parts_.missing_rows.add_keys_of(call, level_);
  const CheckedRequest request{call.spec->flags, level_, true, &call};
  if (!parts_.checks.any_active<kQueuedCommand>(request)) return std::nullopt;
  const std::optional<Objection> objection = parts_.checks.check(kQueuedCommand, request);
  return objection ? std::optional(objection->outcome) : std::nullopt;
}

bool ShardTransaction::needs_rows() const { return !parts_.missing_rows.empty(); }

Result<> ShardTransaction::begin(int64_t now_ms, bool writes) {
  if (auto objection = parts_.checks.check(kBeforeTransaction, {writes ? uint32_t{kWrite} : 0, level_}))
    return Error{ErrorCode::kFull, std::move(objection->error)};
  record_ = parts_.records.begin(level_, now_ms, writes);
  evaluation().rows().read_at_once(true);
  return {};
}

std::optional<Objection> ShardTransaction::check(uint32_t flags, const RequestIdentity& identity) {
  return parts_.checks.check(kAtTransaction, {flags, level_, false, nullptr, identity});
}

ColdAttempt& ShardTransaction::cold_attempt() { return parts_.cold; }

Evaluation& ShardTransaction::evaluation() { return parts_.evaluation; }

void ShardTransaction::remember(const RequestIdentity& identity, Remembered reply) {
  parts_.replies.remember_unless_refused(identity, std::move(reply));
}

Result<CommandResult> ShardTransaction::commit() {
  LockGate& guard = parts_.lock_gate;
  if (guard.active() && (guard.take_interrupted() || guard.blocks(evaluation().effects().record()))) {
    discard();
    return CommandResult(Outcome::kWait);
  }
  evaluation().rows().read_at_once(false);
  if (const MemoryMeter& memory = evaluation().memory(); memory.is_stopped()) [[unlikely]] {
    Result<CommandResult> result = CommandResult(Outcome::kAgain);
    if (!memory.is_postponed()) result = Error{ErrorCode::kInvalid, memory.error()};
    evaluation().start_again();
    return result;
  }
  record_.ends_request = true;
  // As with a single command, only a single node answers reads whose record was refused.
  if (const Result<> proposed = parts_.records.propose(record_); !proposed && (record_.by_write || parts_.shard.member))
    return Error{ErrorCode::kFull, std::string(proposal_error_reply(proposed.error()))};
  return parts_.records.finish(record_);
}

void ShardTransaction::discard() {
  parts_.lock_gate.take_interrupted();
  evaluation().rows().read_at_once(false);
  parts_.records.discard();
}

}  // namespace capstan
