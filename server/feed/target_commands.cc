#include "server/feed/target_commands.h"

#include "server/commands/data/common/slicing.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/feed/change_import.h"
#include "server/feed/feed_call.h"
#include "server/feed/standby_store.h"

namespace capstan::backup {
namespace {

using Role = TargetState::Role;

// Returns an outcome if the request of this loader must not run, or not now, or has run before.
std::optional<Outcome> refuse_loader(Call& call, const FeedControl& control, StandbyStore& store,
                                     const TargetState& sender) {
  if (!store.load()) return Outcome::kFetch;
  const TargetState& target = control.target;
  if (store.state().is_fenced(target)) return reply_error(call, kFencedError);
  if (!control.read_only() || (target.loader == 0 && target.role == Role::kRestore))
    return reply_error(call, "PROMOTED the target has been promoted");
  if (sender.loader != target.loader || sender.loader == 0 || sender.serial < target.serial)
    return reply_error(call, "ERR another process has taken over the target");
  // A single node can lose its last writes in a power failure, while the loader waits and then goes on.
  if (sender.serial - target.serial > 1)
    return reply_error(call, "ERR the target has lost writes that it had acknowledged; run the command again");
  if (sender.serial != target.serial && store.state().copy.is_handed_over()) return reply_error(call, kInstallingError);
  if (call.eval().locks().any_held() && call.eval().locks().delays_write(LockTarget::everything()))
    return Outcome::kAgain;
  return std::nullopt;
}

// Returns nullopt unless the pieces are valid changes of the addressed shard.
std::optional<std::string> join_changes(const Call& call, std::span<const std::string_view> pieces) {
  std::string changes;
  for (const std::string_view piece : pieces) changes += piece;
  if (!are_valid_changes(changes)) return std::nullopt;
  const SlotRange slots = call.router->table().slots_of(addressed_shard(call));
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (!change.affects(slots)) return std::nullopt;
  }
  return changes;
}

// A restore's target has cursors while it still holds what it had before the restore. The first APPLY removes them.
constexpr std::string_view kEarlierData = "earlier data";
bool keeps_earlier_data(const TargetState& target) { return target.role == Role::kRestore && !target.cursors.empty(); }

// Returns the error for a loader that may not have the shard; empty if it may.
std::string_view attach_error(Call& call, const FeedControl& control, const StandbyState& state, Role role,
                              bool replace) {
  const TargetState& target = control.target;
  if (role == Role::kStandby && state.promoted && target.loader == 0)
    return "PROMOTED the target has been promoted, and refuses the standby link until CAPSTAN DEMOTE";
  if (role == Role::kStandby && target.role == Role::kRestore) return "ERR the target is being restored";
  if (replace || status_of(call, control).keys == 0) return {};
  if (!control.read_only() || keeps_earlier_data(target)) return "ERR the target holds data";
  // The link of the previous release would delete the data before it begins the copy.
  const bool demoted = target.role == Role::kStandby && target.cursors.empty() && !target.loading;
  return demoted ? "ERR the target holds data; after CAPSTAN DEMOTE, use the capstan-admin of its release" : "";
}

}  // namespace

// Compare-and-set on the shard's state, which fences off the previous loader.
Outcome feed_attach(Call& call, FeedControl& control) {
  const auto expected = from_bytes<TargetState>(call.args[3]);
  const auto next = from_bytes<TargetState>(call.args[4]);
  const auto replace = trailing_numbers<1>(call);
  if (!expected || !next || !replace || next->role == Role::kPrimary || next->loader == 0)
    return reply_error(call, kMalformedArgument);
  if (control.target.loader == next->loader) return store_control(call, control);
  StandbyStore store(call.eval());
  if (!store.load()) return Outcome::kFetch;
  StandbyState& state = store.state();
  if (next->role == Role::kStandby && state.is_fenced(control.target)) return reply_error(call, kFencedError);
  if (state.copy.is_handed_over()) return reply_error(call, kInstallingError);
  if (to_bytes(control.target) != to_bytes(*expected))
    return reply_error(call, "ERR another process has just changed the target");
  const std::string_view error = attach_error(call, control, state, next->role, (*replace)[0] != 0);
  if (!error.empty()) return reply_error(call, error);
  if (next->role == Role::kRestore) {
    state.promoted |= control.target.role == Role::kStandby;  // its link must not overwrite the restored data
    store.discard();
  } else {
    state.promoted = false;
    if (!control.read_only()) state.weak_records = applied_weak_records(call.eval().keyspace());
  }
  state.fenced_loader = 0;
  store.save();
  const FeedStatus before = status_of(call, control);
  control.target = *next;
  if (next->role == Role::kRestore && (before.keys > 0 || before.has_functions) &&
      (!before.target.loading || keeps_earlier_data(before.target)))
    control.target.cursors = kEarlierData;
  control.target.loading |= remove_import_marks(call);  // the data stays hidden until the loader has replaced it
  return store_control(call, control);
}

// The changes come in pieces, so that proto-max-bulk-len does not limit them.
Outcome feed_apply(Call& call, FeedControl& control) {
  const auto next = from_bytes<TargetState>(call.args[3]);
  if (!next) return reply_error(call, kMalformedArgument);
  StandbyStore store(call.eval());
  if (const auto refused = refuse_loader(call, control, store, *next)) return *refused;
  if (next->serial == control.target.serial) return store_control(call, control);
  const std::optional<std::string> changes = join_changes(call, call.args.subspan(4));
  if (next->role != control.target.role || !changes) return reply_error(call, kMalformedArgument);
  if (must_fetch_first(call, [&] { return plan_import(*changes, call.eval().keyspace()); })) return Outcome::kFetch;
  store.discard();  // a staged copy applies only to the data that it was made for
  store.save();
  import_changes(call.eval().keep(*changes), call.eval().keyspace(), call.eval().effects());
  control.target = *next;
  return store_control(call, control);
}

Outcome feed_erase(Call& call, FeedControl& control) {
  const auto sender = from_bytes<TargetState>(call.args[3]);
  const auto numbers = trailing_numbers<4>(call);
  const auto slots = trailing_slots(call);
  if (!sender || !numbers || !slots || ((*numbers)[0] >= kUserDatabases && (*numbers)[0] != kBulkDatabase))
    return reply_error(call, kMalformedArgument);
  StandbyStore store(call.eval());
  if (const auto refused = refuse_loader(call, control, store, *sender)) return *refused;
  if (store.state().copy.is_handed_over()) return reply_error(call, kInstallingError);
  const auto database = static_cast<Database>((*numbers)[0]);
  const auto position = static_cast<uint64_t>((*numbers)[1]);
  if (must_fetch_first(call, [&] { return plan_erasure(database, *slots, position, call.eval().keyspace()); }))
    return Outcome::kFetch;
  store.discard();
  store.save();
  const uint64_t next = erase_some_keys(database, *slots, position, call.eval().keyspace(), call.eval().effects());
  control.target.serial = sender->serial;
  write_control(call, control);
  call.reply().bulk(std::to_string(next));
  return Outcome::kDone;
}

Outcome feed_stage(Call& call, FeedControl& control) {
  const auto next = from_bytes<TargetState>(call.args[3]);
  const auto batch = from_bytes<StagedBatch>(call.args[4]);
  if (!next || !batch) return reply_error(call, kMalformedArgument);
  StandbyStore store(call.eval());
  if (const auto refused = refuse_loader(call, control, store, *next)) return *refused;
  if (next->serial == control.target.serial) return store_control(call, control);
  const std::span<const std::string_view> pieces = call.args.subspan(5);
  const bool misplaced = batch->phase == StagedCopy::Phase::kDecided && addressed_shard(call) != 0;
  const std::optional<std::string> changes = join_changes(call, pieces);
  if (next->role != control.target.role || misplaced || !changes) return reply_error(call, kMalformedArgument);
  StagedCopy& copy = store.state().copy;
  if (copy.id != batch->copy) store.discard();
  store.stage(batch->erasure);
  store.stage(pieces);
  copy.id = batch->copy;
  copy.phase = batch->phase;
  copy.resumable = batch->resumable;
  copy.weak_records = copy.is_installing() ? store.state().weak_records : batch->weak_records;
  copy.source_time_ms = next->source_time_ms;
  copy.cursors = next->cursors;
  store.save();
  control.target.serial = next->serial;
  control.target.loading |= copy.is_installing();
  return store_control(call, control);
}

}  // namespace capstan::backup
