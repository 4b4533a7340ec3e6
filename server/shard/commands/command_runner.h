// Runs one command on a shard as one record: checks, evaluation, STRONG ID, proposal. It keeps nothing between
// commands, and is a short-lived value from Shard::commands(). Each entry translates Call::database. Belongs to the
// shard's worker.
#pragma once

#include <optional>

#include "server/shard/commands/command_result.h"
#include "server/table/level.h"

namespace capstan {

struct CheckedRequest;
struct CommandParts;
struct OpenRecord;

class CommandRunner {
 public:
  explicit CommandRunner(CommandParts& parts) : parts_(parts) {}

  // Precondition: the shard serves the level. The outcomes:
  //   kDone   The reply is written. It may leave once this loop iteration's journal batch is written.
  //   kHeld   The reply is written, but has to be held until the fate of the result's completion is known.
  //   kFetch  Rows are missing. Call Shard::fetch(), then run the command again.
  //   kAgain  The command works in slices, or waits for one that does. Run it again in the next loop iteration.
  //   kWait   A key is locked. LockGate::should_retry() tells when to run the command again.
  //   kBlock  A blocking command has found no element.
  //   kSpan   A script has to run as a transaction with locks.
  CommandResult run(Call& call, Level level);
  // The same for a command that must not lose its turn. It reads missing rows on this thread, so kFetch does not occur.
  CommandResult run_at_once(Call& call, Level level);
  // A STRONG read on a follower's applied state, at the time call.now_ms. Precondition: FollowerReads allows it.
  // Returns kDone, kFetch, or kForward if only the leader can answer.
  TaskOutcome read_at_follower(Call& call);
  // Runs a command of a transaction or script within the record that has begun. See ColdAttempt for kFetch.
  Outcome run_nested(Call& call);

 private:
  bool enter_database(Call& call, Level level);
  bool translate(Call& call, Level level);
  Outcome run_alone(Call& call, size_t reply_start);
  CommandResult run_in_group(Call& call);
  std::optional<Outcome> check_before(const CheckedRequest& request);
  std::optional<CommandResult> check_in_record(const CheckedRequest& request, const OpenRecord& record);
  CommandResult run_checked(Call& call, Level level, bool can_wait);
  Outcome evaluate(Call& call, OpenRecord& record);
  Outcome evaluate_feed_command(Call& call, OpenRecord& record);
  Outcome evaluate_script(Call& call, OpenRecord& record);
  CommandResult conclude(Call& call, OpenRecord& record, size_t reply_start, bool can_wait);
  bool refuses_stopped_request(Call& call, size_t reply_start);
  bool hands_over(Call& call, Level level, bool can_wait);
  void reply_failed_proposal(Call& call, OpenRecord& record, size_t reply_start, const Error& error);
  void remember_reply(Call& call, size_t reply_start);
  CommandResult suspend(Call& call, const OpenRecord& record, Outcome outcome);
  CommandResult stage_bulk_write(Call& call, Level level);

  CommandParts& parts_;
};

}  // namespace capstan
