#include "server/shard/commands/command_runner.h"

#include "base/check.h"
#include "server/eval/bulk_writer.h"
#include "server/process/running_command.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/command_parts.h"
#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

constexpr std::string_view kUnknownDatabases =
    "CORRUPT the shard's record of SWAPDB is damaged on disk; unless another replica restores it, restore a backup";

RequestIdentity identity_of(const Call& call) {
  if (call.once == nullptr) return {};
  return {call.once, hash_command(call.args, hash_seed(*call.once, call.selected_database())), call.writer->protocol()};
}

void reply_objection(Call& call, const Objection& objection) {
  objection.first_reply ? call.reply().raw(objection.first_reply->reply) : call.reply().error(objection.error);
}

// Precondition: the call has been evaluated, and its effects are dropped.
void undo_function_calls(Call& call) {
  if ((call.spec->flags & kScripting) != 0) call.scripts->function_calls().undo();
}

// Subcommands such as OBJECT ENCODING describe how a key is stored. Capstan's own commands, such as SIBLINGS, may show
// a dot, which must not name later writes too.
bool works_on_uncommitted_writes(const CommandSpec& spec) {
  return spec.container == nullptr && spec.since != "capstan";
}

// A reader of a single node's change feed must not get changes that a power failure can still take back.
void hold_until_synced(CommandResult& result, const lmdb_store::Journal& journal) {
  if (journal.synced() >= journal.end()) return;
  result.outcome = TaskOutcome::kHeld;
  result.completion = {Completion::Kind::kSync, journal.end()};
}

}  // namespace

// Translates the command's database. Returns false if the map is damaged.
[[gnu::always_inline]] inline bool CommandRunner::enter_database(Call& call, Level level) {
  const bool resumes = call.state != nullptr && *call.state;
  return !(resumes || parts_.evaluation.numbers().in_use()) || translate(call, level);
}

[[gnu::noinline]] bool CommandRunner::translate(Call& call, Level level) {
  if ((call.spec->flags & kChangeFeed) != 0) return true;
  const std::optional<DatabaseMap> map = parts_.evaluation.numbers().find(level == Level::kStrong);
  if (!map) return false;
  call.translate(*map);
  // After a swap, work in slices starts again. A blocked command goes on waiting.
  CommandState* const state = call.state != nullptr ? call.state->get() : nullptr;
  if (state != nullptr && state->databases != *map && dynamic_cast<Awaited*>(state) == nullptr) call.state->reset();
  return true;
}

// A command that is neither a script nor a part of a script or transaction.
[[gnu::always_inline]] inline Outcome CommandRunner::run_alone(Call& call, size_t reply_start) {
  parts_.cold.begin_command(call);
  return parts_.cold.end_command(call, run_data_command(*call.spec, call), reply_start);
}

// The second half of a command that has replied.
[[gnu::always_inline]] inline CommandResult CommandRunner::conclude(Call& call, OpenRecord& record, size_t reply_start,
                                                                    bool can_wait) {
  if (parts_.evaluation.memory().is_stopped() && !refuses_stopped_request(call, reply_start)) [[unlikely]]
    return Outcome::kAgain;
  if (parts_.checks.any_active<kAfterCommand>({}) && hands_over(call, record.level, can_wait)) [[unlikely]] {
    call.reply().out().truncate(reply_start);
    undo_function_calls(call);
    return Outcome::kAgain;
  }
  parts_.reads.count(call);
  if (call.once != nullptr) [[unlikely]]
    remember_reply(call, reply_start);
  record.ends_request = true;
  if (const Result<> proposed = parts_.records.propose(record); !proposed) [[unlikely]]
    reply_failed_proposal(call, record, reply_start, proposed.error());
  return parts_.records.finish(record);
}

// This is run_checked() for the case that no check is active and the command is an ordinary one.
CommandResult CommandRunner::run(Call& call, Level level) {
  const CommandSpec& spec = *call.spec;
  const RunningCommandScope running(spec);
  if (!enter_database(call, level)) [[unlikely]]
    return reply_error(call, kUnknownDatabases);
  parts_.missing_rows.clear();
  parts_.missing_rows.add_keys_of(call, level);
  if (!parts_.missing_rows.empty()) return TaskOutcome::kFetch;
  if (parts_.records.shares_records() && level == Level::kStrong) return run_in_group(call);
  if ((spec.flags & (kScripting | kChangeFeed)) != 0 ||
      parts_.checks.any_active<kBeforeCommand | kAtCommand>({spec.flags, level, true, &call, {call.once}})) [[unlikely]]
    return run_checked(call, level, true);
  const size_t reply_start = call.reply().position();
  OpenRecord record = parts_.records.begin(level, call.now_ms, (spec.flags & kWrite) != 0);
  call.evaluation = &parts_.evaluation;
  if (const Outcome outcome = run_alone(call, reply_start); outcome != Outcome::kDone) [[unlikely]]
    return suspend(call, record, outcome);
  return conclude(call, record, reply_start, true);
}

// Only the effects show whether a command can join the shared record. One that cannot is evaluated a second time, with
// the next dot. So is one that pauses in a write set with earlier commands. An eviction policy that ranks keys by their
// use would miss the uses within a write set.
[[gnu::noinline]] CommandResult CommandRunner::run_in_group(Call& call) {
  const CommandSpec& spec = *call.spec;
  RecordCommitter& records = parts_.records;
  const CheckedRequest request{spec.flags, Level::kStrong, true, &call};
  const bool is_checked = parts_.checks.any_active<kBeforeCommand | kAtCommand>(request);
  if (is_checked) {
    if (const std::optional<Outcome> outcome = check_before(request)) return *outcome;
  }
  const bool may_share_write_set = !is_checked && works_on_uncommitted_writes(spec) && !parts_.catalog.counts_reads();
  const std::span<const std::string_view> arguments = call.args;
  const size_t reply_start = call.reply().position();
  call.evaluation = &parts_.evaluation;
  for (bool continues = records.choose_write_set(call, may_share_write_set);; continues = false) {
    OpenRecord record = continues ? records.continue_shared(request.has(kWrite))
                                  : records.begin_shared(call.now_ms, request.has(kWrite));
    if (is_checked) {
      if (std::optional<CommandResult> result = check_in_record(request, record)) return std::move(*result);
    }
    const bool keeps_arguments = continues || (may_share_write_set && record.by_write);
    if (keeps_arguments) call.args = records.keep_arguments(arguments);
    const Outcome outcome = run_alone(call, reply_start);
    call.args = arguments;
    if (outcome != Outcome::kDone && !continues) [[unlikely]]
      return suspend(call, record, outcome);
    record.may_be_continued = keeps_arguments && (call.state == nullptr || *call.state == nullptr);
    if (outcome == Outcome::kDone && records.try_sharing(record)) [[likely]]
      return conclude(call, record, reply_start, true);
    call.reply().out().truncate(reply_start);
    call.eval().lookups().take();
    if (call.state != nullptr) call.state->reset();
    records.close_shared_record();
  }
}

CommandResult CommandRunner::run_at_once(Call& call, Level level) {
  const RunningCommandScope running(*call.spec);
  if (!enter_database(call, level)) return reply_error(call, kUnknownDatabases);
  parts_.evaluation.rows().read_at_once(true);
  call.can_postpone = false;
  CommandResult result = run_checked(call, level, false);
  parts_.evaluation.rows().read_at_once(false);
  return result;
}

// The leader has to settle weak writes, remove what has expired or lost, and publish events.
TaskOutcome CommandRunner::read_at_follower(Call& call) {
  const CommandSpec& spec = *call.spec;
  const RunningCommandScope running(spec);
  Evaluation& evaluation = parts_.evaluation;
  if (evaluation.notifier().wants(EventClass::kKeyMiss) || !enter_database(call, Level::kStrong) ||
      parts_.checks.any_active<kBeforeCommand | kAtCommand>({spec.flags, Level::kStrong, true, &call})) {
    return TaskOutcome::kForward;
  }
  parts_.missing_rows.clear();
  parts_.missing_rows.add_keys_of(call, Level::kStrong);
  if (!parts_.missing_rows.empty()) return TaskOutcome::kFetch;
  const size_t reply_start = call.reply().position();
  static const Clock kNoContext;
  evaluation.begin(true, call.now_ms,
                   {{parts_.shard.log, parts_.shard.member->next_number()}, Hlc::at_ms(call.now_ms), kNoContext});
  call.evaluation = &evaluation;
  const Outcome outcome = run_alone(call, reply_start);
  const bool is_postponed = evaluation.memory().is_stopped() && evaluation.memory().is_postponed();
  const bool needs_leader = evaluation.saw_unsettled() || !evaluation.effects().empty() ||
                            evaluation.damage() != Damage::kNone || is_postponed;
  if (outcome == Outcome::kDone && !needs_leader) [[likely]] {
    parts_.reads.count(call, true);
    ++parts_.shard.stats.figures["follower_reads"];
    return TaskOutcome::kDone;
  }
  call.reply().out().truncate(reply_start);
  parts_.records.discard();
  evaluation.lookups().take();
  // Work in slices relies on locks that only the leader can hold against writes.
  const bool is_sliced = *call.state != nullptr;
  call.state->reset();
  if (outcome != Outcome::kFetch || is_sliced || needs_leader) return TaskOutcome::kForward;
  parts_.missing_rows.assign(std::move(evaluation.rows().missing()));
  return TaskOutcome::kFetch;
}

// These two return nullopt if the command may go on.
std::optional<Outcome> CommandRunner::check_before(const CheckedRequest& request) {
  const std::optional<Objection> objection = parts_.checks.check(kBeforeCommand, request);
  if (!objection) return std::nullopt;
  if (objection->outcome == Outcome::kDone) reply_objection(*request.call, *objection);
  return objection->outcome;
}

std::optional<CommandResult> CommandRunner::check_in_record(const CheckedRequest& request, const OpenRecord& record) {
  const std::optional<Objection> objection = parts_.checks.check(kAtCommand, request);
  if (!objection) return std::nullopt;
  if (objection->outcome != Outcome::kDone) return suspend(*request.call, record, objection->outcome);
  reply_objection(*request.call, *objection);
  return parts_.records.finish(record);
}

[[gnu::noinline]] CommandResult CommandRunner::run_checked(Call& call, Level level, bool can_wait) {
  const CheckedRequest request{call.spec->flags, level, can_wait, &call, identity_of(call)};
  if (const std::optional<Outcome> outcome = check_before(request)) return *outcome;
  const size_t reply_start = call.reply().position();
  OpenRecord record = parts_.records.begin(level, call.now_ms, request.has(kWrite));
  call.evaluation = &parts_.evaluation;
  if (std::optional<CommandResult> result = check_in_record(request, record)) return std::move(*result);
  if (const Outcome outcome = evaluate(call, record); outcome != Outcome::kDone) return suspend(call, record, outcome);
  CommandResult result = conclude(call, record, reply_start, can_wait);
  if (record.from_feed && !record.by_write && !parts_.shard.member) hold_until_synced(result, *parts_.shard.journal);
  return result;
}

Outcome CommandRunner::evaluate(Call& call, OpenRecord& record) {
  const CommandSpec& spec = *call.spec;
  if ((spec.flags & kChangeFeed) != 0) return evaluate_feed_command(call, record);
  const bool is_script = (spec.flags & kScripting) != 0;
  LockGate& guard = parts_.lock_gate;
  const size_t reply_start = call.reply().position();
  if (!guard.active()) return is_script ? evaluate_script(call, record) : run_alone(call, reply_start);
  // The command may reach a locked key that its arguments do not name.
  parts_.cold.begin_command(call);
  const Outcome outcome =
      is_script ? evaluate_script(call, record) : parts_.cold.end_command(call, guard.run(spec, call), reply_start);
  const bool interrupted = guard.take_interrupted();
  if (!interrupted && !(outcome == Outcome::kDone && guard.blocks(call.eval().effects().record()))) return outcome;
  // A command that works in slices has used up what it had collected.
  if (!interrupted && call.state != nullptr && *call.state && (*call.state)->holds_locks()) call.state->reset();
  call.reply().out().truncate(reply_start);
  parts_.records.discard();
  undo_function_calls(call);
  return Outcome::kWait;
}

// docs/internals/model.md, "Closing a shard". Such a command is evaluated again after each wait.
Outcome CommandRunner::evaluate_feed_command(Call& call, OpenRecord& record) {
  record.from_feed = true;
  call.feed = &parts_.feed;
  call.memory_rules = nullptr;  // a standby or a restore must apply what its source has committed
  const size_t reply_start = call.reply().position();
  const Outcome outcome = run_data_command(*call.spec, call);
  if (!call.closes_shard) return outcome;
  CHECK(call.state != nullptr, "the change feed's commands run in no transaction");
  const bool was_open = !parts_.records.read_only();
  *call.state = parts_.records.begin_closing();
  if (was_open) parts_.lock_gate.abort_open_branches();
  if (!parts_.lock_gate.has_unfinished_writes()) return outcome;
  call.reply().out().truncate(reply_start);
  parts_.records.discard();
  return Outcome::kWait;
}

// A script is a transaction whose commands are not known in advance.
Outcome CommandRunner::evaluate_script(Call& call, OpenRecord& record) {
  const size_t reply_start = call.reply().position();
  const auto run_command = [this](Call& command) { return run_nested(command); };
  const auto run_script = [&call] { CHECK(run_data_command(*call.spec, call) == Outcome::kDone); };
  if (*call.state == nullptr && !call.eval().rows().reads_at_once()) parts_.cold.begin();
  call.eval().rows().read_at_once(true);
  const ScriptShard shard{parts_.shard.id, run_command,
                          script_reach(call.eval(), call.spec->is(kInvokesScript), call.options.confined)};
  const Result<Outcome> outcome = call.scripts->attempt(*call.state, shard, run_script);
  call.eval().rows().read_at_once(false);
  const bool is_complete = outcome && *outcome == Outcome::kDone;
  const bool is_set_aside = parts_.cold.end(is_complete && !call.scripts->function_calls().lacks_checkpoint());
  if (is_complete && !is_set_aside) return Outcome::kDone;
  call.reply().out().truncate(reply_start);
  record = parts_.records.begin(record.level, call.now_ms, record.by_write);  // drops the effects
  undo_function_calls(call);
  if (is_set_aside) {
    call.state->reset();
    call.eval().rows().request_all(parts_.missing_rows.take());
    return Outcome::kFetch;
  }
  return outcome ? *outcome : reply_error(call, outcome.error().message);
}

Outcome CommandRunner::run_nested(Call& call) {
  const CommandSpec& spec = *call.spec;
  const RunningCommandScope running(spec);
  call.evaluation = &parts_.evaluation;
  MemoryMeter& memory = call.eval().memory();
  if (memory.is_stopped()) [[unlikely]]
    return reply_error(call, memory.error());
  const std::optional<DatabaseMap> map = call.eval().numbers().find_current();
  if (!map) [[unlikely]] {
    call.eval().note_damage((spec.flags & kWrite) != 0 ? Damage::kInWrite : Damage::kInRead);
    return reply_error(call, kUnknownDatabases);
  }
  call.translate(*map);
  const CheckedRequest request{.flags = spec.flags, .can_wait = false, .call = &call};
  if (parts_.checks.any_active<kNestedCommand>(request)) [[unlikely]] {
    if (const auto objection = parts_.checks.check(kNestedCommand, request)) return reply_error(call, objection->error);
  }
  call.eval().lookups().take();  // loading a stored script does not count
  if (call.from_script && parts_.notices.active() && (spec.flags & kReadonly) != 0)
    for_each_key(spec, call.args, [&](size_t i) { parts_.notices.read_by_script(call.args[i]); });
  const size_t reply_start = call.reply().position();
  if (parts_.cold.is_open()) [[unlikely]] {
    if (!parts_.cold.begin_nested(call)) return Outcome::kFetch;
    if (call.from_script && call.scripts->is_costly_to_abandon()) call.may_set_aside = false;
  }
  const Outcome outcome = parts_.lock_gate.active() ? parts_.lock_gate.run(spec, call) : run_data_command(spec, call);
  if (outcome == Outcome::kAgain) return outcome;
  if (outcome == Outcome::kFetch && call.may_set_aside) [[unlikely]] {
    parts_.cold.note_nested_miss();
    return outcome;
  }
  // The replies of a branch's own commands, which have no group, do not go to the client.
  if (!call.from_script && !spec.group.empty()) memory.add_reply(call.reply().position() - reply_start);
  parts_.reads.count(call);
  if (call.importer != 0) [[unlikely]]
    note_import_result(spec, call, reply_start);
  return outcome;
}

// ---- rare endings

// Drops the effects. Returns false, and leaves no reply, if the request is only postponed.
[[gnu::noinline]] bool CommandRunner::refuses_stopped_request(Call& call, size_t reply_start) {
  const bool is_postponed = call.eval().memory().is_postponed();
  undo_function_calls(call);
  call.reply().out().truncate(reply_start);
  if (!is_postponed) call.reply().error(call.eval().memory().error());
  if (call.state != nullptr && *call.state && dynamic_cast<Awaited*>(call.state->get()) == nullptr) call.state->reset();
  call.eval().lookups().take();
  call.eval().start_again();
  return !is_postponed;
}

[[gnu::noinline]] bool CommandRunner::hands_over(Call& call, Level level, bool can_wait) {
  return parts_.checks.check(kAfterCommand, {call.spec->flags, level, can_wait, &call}).has_value();
}

[[gnu::noinline]] void CommandRunner::remember_reply(Call& call, size_t reply_start) {
  parts_.replies.remember_unless_refused(identity_of(call),
                                         {.reply = std::string(call.reply().out().view().substr(reply_start))});
}

[[gnu::noinline]] void CommandRunner::reply_failed_proposal(Call& call, OpenRecord& record, size_t reply_start,
                                                            const Error& error) {
  // A single node answers a read although it cannot remove the expired keys, which stay hidden. A leader must not,
  // because the next leader's clock may be behind.
  if (!record.by_write && call.once == nullptr && !parts_.shard.member) return;
  undo_function_calls(call);
  call.reply().out().truncate(reply_start);
  call.reply().error(proposal_error_reply(error));
  const bool too_large = error.code == ErrorCode::kInvalid && call.eval().damage() == Damage::kNone;
  if (!too_large || call.once == nullptr) return;
  // A late copy of the request must not run either. If this record fails too, the disk is full.
  record = parts_.records.begin(record.level, call.now_ms, true);
  remember_reply(call, reply_start);
  static_cast<void>(parts_.records.propose(record));
}

// The command has not replied, and its record is dropped unless it blocks with Awaited::keeps_effects.
[[gnu::noinline]] CommandResult CommandRunner::suspend(Call& call, const OpenRecord& record, Outcome outcome) {
  call.eval().lookups().take();
  if (call.state != nullptr && *call.state) (*call.state)->databases = call.eval().numbers().current();
  if (outcome == Outcome::kAgain) return stage_bulk_write(call, record.level);
  if (outcome == Outcome::kFetch) parts_.missing_rows.assign(std::move(call.eval().rows().missing()));
  CommandResult result(outcome);
  result.saw_unsettled = call.eval().saw_unsettled();
  if (outcome == Outcome::kBlock && static_cast<Awaited&>(**call.state).keeps_effects &&
      !call.eval().memory().is_stopped()) {
    parts_.records.commit_in_background(record);
  }
  return result;
}

// A command that works in slices may have chunks for a record of their own.
CommandResult CommandRunner::stage_bulk_write(Call& call, Level level) {
  BulkWriter* const writer = call.state != nullptr && *call.state ? (*call.state)->bulk_writer() : nullptr;
  if (writer == nullptr || !writer->take_staging_request()) return Outcome::kAgain;
  OpenRecord record = parts_.records.begin(level, call.now_ms, true);
  Result<> proposed = writer->staging().stage(call.eval(), parts_.shard.file_space());
  if (proposed) proposed = parts_.records.propose(record);
  if (proposed) return Outcome::kAgain;
  call.reply().error(proposal_error_reply(proposed.error()));
  return parts_.records.finish(record);
}

}  // namespace capstan
