// Several commands on one shard as one atomic record; each sees the effects of the earlier ones. From begin() to
// commit() or discard(), nothing else may run on the shard. A short-lived value from Shard::transaction(). Belongs to
// the shard's worker.
#pragma once

#include <optional>

#include "server/shard/commands/command_runner.h"
#include "server/shard/commands/shard_checks.h"

namespace capstan {

class ColdAttempt;

class ShardTransaction {
 public:
  // Precondition: the shard serves the level.
  ShardTransaction(CommandParts& parts, Level level);

  // --- before the record
  // Call it for every command. Returns kAgain or kWait, as CommandRunner::run() does, if a key is locked.
  std::optional<Outcome> announce(Call& call);
  // The announced commands need Shard::fetch() first.
  bool needs_rows() const;

  // --- the record
  // Errors are replies for the client. After commit() or discard(), another record may begin.
  Result<> begin(int64_t now_ms, bool writes);
  // Checks the transaction as a whole, by the flags of all its commands. An objection has a reply.
  std::optional<Objection> check(uint32_t flags, const RequestIdentity& identity);
  // Reads wait for the disk on this thread, unless the caller calls ColdAttempt::begin() before the first command.
  ColdAttempt& cold_attempt();
  Outcome run(Call& call) { return CommandRunner(parts_).run_nested(call); }
  // For reads and writes that are not commands.
  Evaluation& evaluation();
  // Makes the reply of a request with an ID part of the record.
  void remember(const RequestIdentity& identity, Remembered reply);
  // The outcome is kDone or kHeld if the transaction took effect, kWait if it has met a bulk write, and kAgain if it
  // was postponed for memory. After an error, which is a reply for the client, nothing has taken effect either.
  Result<CommandResult> commit();
  void discard();

 private:
  CommandParts& parts_;
  const Level level_;
  OpenRecord record_;
};

}  // namespace capstan
