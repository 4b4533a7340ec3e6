#include "server/feed/feed_call.h"

namespace capstan::backup {

void write_control(Call& call, const FeedControl& control) {
  const KeyRef key(kFeedDatabase, kControlKey);
  if (control.read_only() || !control.subscribers.empty()) {
    call.eval().strings().set(key, call.eval().keep(to_bytes(control)));
  } else {
    call.eval().keys().remove(key);
  }
}

Outcome store_control(Call& call, const FeedControl& control) {
  write_control(call, control);
  call.reply().ok();
  return Outcome::kDone;
}

std::optional<SlotRange> trailing_slots(const Call& call) {
  const auto numbers = trailing_numbers<2>(call);
  if (!numbers || (*numbers)[0] >= (*numbers)[1] || (*numbers)[1] > kSlots) return std::nullopt;
  return SlotRange{static_cast<Slot>((*numbers)[0]), static_cast<Slot>((*numbers)[1])};
}

// Earlier tools select a shard by a key, and take all ranges for equal. They would miss the slots that have moved. The
// server's own calls have an empty key.
std::string_view address_error(const Call& call) {
  if (call.args.size() < 3 || (call.spec->flags & kChangeFeed) == 0 || call.spec->keys.first == 0) return {};
  const SlotTable& table = call.router->table();
  if (const std::optional<ShardId> id = Router::shard_named_by(call.args[2]))
    return table.is_open(*id) ? "" : "ERR there is no such shard";
  const bool is_outdated = !call.args[2].empty() && table.epoch() != SlotTable::kFirstEpoch;
  return is_outdated ? "ERR shards have been split or merged: use the capstan-admin of this release" : "";
}

ShardId addressed_shard(const Call& call) {
  return Router::shard_named_by(call.args[2]).value_or(call.router->shard_of(call.args[2]));
}

FeedStatus status_of(Call& call, const FeedControl& control) {
  FeedStatus status{.shards = call.router->table().size(), .log = call.eval().log(), .target = control.target};
  for (Database database = 0; database < kUserDatabases; ++database)
    status.keys += call.eval().databases().count(database);
  const uint64_t map_rows = call.eval().numbers().current().is_identity() ? 0 : 1;
  status.has_functions = call.eval().databases().count(kFunctionDatabase) > map_rows;
  return status;
}

}  // namespace capstan::backup
