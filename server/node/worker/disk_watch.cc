#include "server/node/worker/disk_watch.h"

#include <algorithm>

#include "lmdb-store/io/disk.h"
#include "lmdb-store/io/sync_timer.h"
#include "server/execution/shard_set.h"

namespace capstan {

void DiskWatch::measure(lmdb_store::Journal& journal, TurnContext& context, const ShardSet& shards, unsigned workers) {
  constexpr int64_t kHungMs = 10'000;
  due_ = false;
  measured_at_ = journal.end();
  journal.set_disk_is_slow(lmdb_store::SyncTimer::running_ms() > kHungMs);
  const Settings& settings = context.settings();
  lmdb_store::DiskBudget& budget = current_platform().disk()->budget;
  budget.set_reserve(settings.disk_reserve);
  lmdb_store::DiskSpace space = budget.measure(settings.directory);
  space.free_bytes -= std::min(space.free_bytes, journal.unusable_bytes());
  for (const auto& shard : shards.observe()) space.reusable_bytes += shard->stats().reusable_bytes;
  journal.set_space(lmdb_store::DiskShare::of(space, workers, context.router().table().size()));
}

}  // namespace capstan
