#include "server/backup/target_commands.h"

#include "server/backup/change_import.h"
#include "server/backup/feed_call.h"

namespace capstan::backup {
namespace {

// Returns an outcome if the request of this loader must not run, or not now.
std::optional<Outcome> refuse_loader(Call& call, const FeedControl& control, const TargetState& sender) {
  if (!control.read_only()) return reply_error(call, "PROMOTED the target has been promoted");
  if (sender.loader != control.target.loader || sender.serial < control.target.serial)
    return reply_error(call, "ERR another process has taken over the target");
  // A single node can lose its last writes in a power failure, while the loader waits and then goes on.
  if (sender.serial - control.target.serial > 1)
    return reply_error(call, "ERR the target has lost writes that it had acknowledged; run the command again");
  if (call.eval().has_locks() && call.eval().waits_for_reader(nullptr)) return Outcome::kAgain;
  return std::nullopt;
}

bool all_in_slots(std::string_view changes, SlotRange slots) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (!change.affects(slots)) return false;
  }
  return true;
}

}  // namespace

// Compare-and-set on the loader and its serial number, which fences off the previous loader.
Outcome feed_attach(Call& call, FeedControl& control) {
  const auto expected = from_bytes<TargetState>(call.args[3]);
  const auto next = from_bytes<TargetState>(call.args[4]);
  const auto replace = trailing_numbers<1>(call);
  if (!expected || !next || !replace || next->role == TargetState::Role::kPrimary)
    return reply_error(call, kMalformedArgument);
  if (control.target.loader == next->loader) return store_control(call, control);
  if (control.target.loader != expected->loader || control.target.serial != expected->serial)
    return reply_error(call, "ERR another process has just changed the target");
  if (!control.read_only() && (*replace)[0] == 0 && status_of(call, control).keys > 0)
    return reply_error(call, "ERR the target holds data");
  control.target = *next;
  return store_control(call, control);
}

// The changes come in pieces, so that proto-max-bulk-len does not limit them.
Outcome feed_apply(Call& call, FeedControl& control) {
  const auto next = from_bytes<TargetState>(call.args[3]);
  if (!next) return reply_error(call, kMalformedArgument);
  if (const auto refused = refuse_loader(call, control, *next)) return *refused;
  if (next->serial == control.target.serial) return store_control(call, control);
  std::string changes;
  for (const std::string_view piece : call.args.subspan(4)) changes += piece;
  const SlotRange slots = SlotRange::of(ShardMap(call.shards), addressed_shard(call));
  if (next->role != control.target.role || !are_valid_changes(changes) || !all_in_slots(changes, slots))
    return reply_error(call, kMalformedArgument);
  import_changes(call.eval().keep(changes), call.eval().keyspace(), call.eval().effects());
  control.target = *next;
  return store_control(call, control);
}

Outcome feed_erase(Call& call, FeedControl& control) {
  const auto sender = from_bytes<TargetState>(call.args[3]);
  const auto numbers = trailing_numbers<4>(call);
  const auto slots = trailing_slots(call);
  if (!sender || !numbers || !slots || ((*numbers)[0] >= kUserDatabases && (*numbers)[0] != kBulkDatabase))
    return reply_error(call, kMalformedArgument);
  if (const auto refused = refuse_loader(call, control, *sender)) return *refused;
  const uint64_t next =
      erase_some_keys(static_cast<Database>((*numbers)[0]), *slots, static_cast<uint64_t>((*numbers)[1]),
                      call.eval().keyspace(), call.eval().effects());
  control.target.serial = sender->serial;
  write_control(call, control);
  call.reply().bulk(std::to_string(next));
  return Outcome::kDone;
}

Outcome promote_shard(Call& call, FeedControl& control) {
  const bool force = call.args.size() == 3 && lower(call.args[2]) == "force";
  if (call.args.size() > 2 && !force) return reply_syntax_error(call);
  if (control.target.loading && !force)
    return reply_error(call, "ERR a shard's data is incomplete; CAPSTAN PROMOTE FORCE accepts that");
  control.target = {};
  return store_control(call, control);
}

}  // namespace capstan::backup
