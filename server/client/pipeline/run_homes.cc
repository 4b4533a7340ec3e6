#include "server/client/pipeline/run_homes.h"

#include <bit>

#include "server/client/client_host.h"

namespace capstan {

bool RunHomes::has_leader(ShardId shard) const {
  return !host_.settings().cluster || host_.redirector().has_leader(shard);
}

std::optional<ShardId> RunHomes::choose() const {
  std::optional<ShardId> home = has_leader(0) ? std::optional<ShardId>(0) : std::nullopt;
  if (home && host_.turn().monotonic_now_ms() < shares_home_until_ms_) return home;
  for (const SlotTable::Range& range : host_.slot_table().ranges()) {
    if (host_.settings().cluster && !host_.redirector().leads(range.shard)) continue;
    home = range.shard;
    if (host_.owner(range.shard) == host_.index()) break;
  }
  return home;
}

void RunHomes::note_run(unsigned conflicts, bool has_returned) {
  constexpr int kTooManyLosses = 4;
  constexpr int64_t kSharedHomeMs = 10'000;
  for (; conflicts > 0; --conflicts) lost_attempts_ = static_cast<uint16_t>(lost_attempts_ << 1 | 1);
  lost_attempts_ = static_cast<uint16_t>(lost_attempts_ << 1);
  if (std::popcount(lost_attempts_) < kTooManyLosses && !has_returned) return;
  lost_attempts_ = 0;
  shares_home_until_ms_ = host_.turn().monotonic_now_ms() + kSharedHomeMs;
}

}  // namespace capstan
