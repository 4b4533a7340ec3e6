#include "server/shard/active_expiry.h"

#include <algorithm>

namespace capstan {

bool ActiveExpiry::turn(int64_t now_ms) {
  const int64_t time_ms = shard_.clock.time(now_ms);
  next_expiry_ms_ = std::min(next_expiry_ms_, time_ms + kIntervalMs);  // the system's clock may have been set back
  if (!enabled_ || (time_ms < next_expiry_ms_ && !slice_was_full_) || !runner_.room()) return false;
  if (shard_.clustered && !(shard_.member && shard_.member->serves())) return false;
  // Until the last slice is removed it would be found again.
  if (runner_.fate(last_expiry_) == ReplyFate::kOpen) return false;
  next_expiry_ms_ = time_ms + kIntervalMs;
  std::vector<std::pair<Database, std::string>> keys;
  slice_was_full_ = shard_.keyspace->expired_keys(time_ms, kSliceKeys, keys);
  if (keys.empty()) return slice_was_full_;
  runner_.begin(Level::kStrong, now_ms, true);
  Evaluation& evaluation = runner_.evaluation();
  evaluation.see_unsettled();
  size_t removed = 0;
  for (const auto& [database, name] : keys) {
    // What is pending may be a new life of the key, or its removal.
    if (runner_.pending(database, name)) continue;
    evaluation.effects().remove(database, evaluation.keep(name));  // the executor reads the record later
    evaluation.notify(EventClass::kExpired, "expired", KeyRef(database, name));
    ++removed;
  }
  if (runner_.propose()) {
    shard_.stats.expired_keys += removed;
    runner_.finish();  // what happened to them is published when the record has committed
    last_expiry_ = runner_.completion();
  } else {
    evaluation.events().clear();  // without room they expire later; readers do not see them
  }
  return !shard_.member && slice_was_full_;
}

}  // namespace capstan
