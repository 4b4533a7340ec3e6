#include "server/node/worker/disk_watch.h"

#include <filesystem>

#include "lmdb-store/io/sync_timer.h"

namespace capstan {

void DiskWatch::measure(lmdb_store::Journal& journal, TurnContext& context, const ShardSet& shards, unsigned workers) {
  constexpr int64_t kHungMs = 10'000;
  due_ = false;
  measured_at_ = journal.end();
  journal.set_disk_is_slow(lmdb_store::SyncTimer::running_ms() > kHungMs);
  const Settings& settings = context.settings();
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(settings.directory, error);
  if (error || space.capacity == 0) return journal.set_budget({});
  lmdb_store::DiskBudget::Volume volume{
      .free_bytes = space.available - std::min<uint64_t>(space.available, journal.unusable_bytes()),
      .reserve_bytes = std::min<uint64_t>(settings.disk_reserve, space.capacity / 5),
      .workers = workers,
      .shards = context.router().table().size()};
  for (const auto& shard : shards.observe()) volume.reusable_bytes += shard->stats().reusable_bytes;
  journal.set_budget(lmdb_store::DiskBudget::of(volume));
}

}  // namespace capstan
