#include "server/backup/feed_call.h"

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

ShardId addressed_shard(const Call& call) { return call.router->shard_of(call.args[2]); }

FeedStatus status_of(Call& call, const FeedControl& control) {
  FeedStatus status{.shards = call.router->table().size(), .log = call.eval().log(), .target = control.target};
  for (Database database = 0; database < kUserDatabases; ++database)
    status.keys += call.eval().databases().count(database);
  status.has_functions = call.eval().databases().count(kFunctionDatabase) > 0;
  return status;
}

}  // namespace capstan::backup
