#include "server/client/row_room.h"

#include <algorithm>
#include <cmath>

#include "server/client/client_host.h"
#include "server/config/memory_plan.h"
#include "server/process/memory_use.h"

namespace capstan {

// A transaction grows with each of its commands, so small steps within one loop iteration are skipped.
void RowRoom::announce(uint64_t bytes) {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  if (now_ms == announced_ms_ && bytes < announced_bytes_ + kNotableBytes) return;
  announced_ms_ = now_ms;
  announced_bytes_ = bytes;
  if (!host_.shared().ledger().expect(bytes, now_ms)) return;
  for (const unsigned worker : host_.owners()) host_.post(worker, [](ClientHost& owner) { owner.row_room().adjust(); });
}

// The limits move in steps, because a change visits all cached collections. When they fall, the rows go at once: a
// large request can arrive faster than slices of eviction would free them.
void RowRoom::adjust() {
  constexpr double kSteps = 16;
  const Settings& settings = host_.settings();
  if (settings.machine_memory == 0) return;
  const MemoryPlan plan = plan_memory(settings);
  const uint64_t room = host_.shared().ledger().room_for_rows(plan.chargeable, host_.turn().monotonic_now_ms());
  const double steps = std::floor(kSteps * static_cast<double>(room) / static_cast<double>(settings.cache_memory));
  const double before = std::exchange(scale_, std::clamp(steps, 1.0, kSteps) / kSteps);
  if (before == 1 && scale_ == 1) return;
  for (const auto& shard : host_.executor().shards()) {
    lmdb_store::CacheBudget& memory = shard->keyspace().memory();
    memory.set_scale(scale_);
    if (scale_ < before) memory.evict_excess();
  }
  if (scale_ < before) purge_memory();
}

}  // namespace capstan
