// Runs a data command on an Evaluation, with conflict resolution around it.
#pragma once

#include "server/eval/version_editor.h"
#include "server/table/command.h"
#include "server/table/conflict_error.h"
#include "server/table/expired_removal.h"
#include "server/table/reply_limit.h"
#include "server/table/request_guard.h"

namespace capstan {

inline constexpr std::string_view kCorruptError =
    "CORRUPT a key is damaged on disk; unless another replica restores it, overwrite or delete it";

// Use this instead of spec.run(call): it limits the reply and the memory, adds the fixes of STRONG reads to the record,
// and answers CONFLICT and CORRUPT. If the evaluation's MemoryMeter is stopped afterwards, the record must be dropped.
// So must it after kFetch with Call::may_set_aside, because the command may have ended halfway.
inline Outcome run_data_command(const CommandSpec& spec, Call& call) {
  ConflictResolver& conflicts = call.eval().conflicts();
  conflicts.begin_command(call.resolve_rules);
  if (call.options.no_touch) [[unlikely]]
    call.eval().lookups().without_use();
  call.eval().effects().expect_arguments(call.args.size());
  const size_t reply_start = call.reply().position();
  RequestGuard guard(call, reply_start);
  try {
    const lmdb_store::ColdReadScope cold_reads(call.may_set_aside ? &call.eval().keyspace().rows().store() : nullptr);
    const Outcome outcome =
        spec.is(kRemovesData) && call.eval().is_weak() ? run_weak_removal(spec, call) : spec.run(call);
    guard.finish(outcome);
    if (!conflicts.has_outcome()) [[likely]]
      return outcome;
    if (conflicts.refused()) return reply_conflict(spec, call, reply_start);
    if (outcome == Outcome::kDone) call.eval().version_editor().finish_command();
    return outcome;
  } catch (const CommandCutShort&) {
    return guard.end_command();
  } catch (lmdb_store::ColdData& cold) {
    RequestGuard::stop_watching();
    call.eval().abandon_command(std::move(cold));
    if (call.state != nullptr) call.state->reset();  // this run has made it, and may have left it half done
    call.reply().out().truncate(reply_start);
    return Outcome::kFetch;
  } catch (const lmdb_store::DamagedData&) {
    RequestGuard::stop_watching();
    const bool writes = (spec.flags & kWrite) != 0 || call.once != nullptr || !call.eval().effects().empty();
    call.eval().note_damage(writes ? Damage::kInWrite : Damage::kInRead);
    call.reply().out().truncate(reply_start);
    return reply_error(call, kCorruptError);
  }
}

}  // namespace capstan
