#include "server/tools/backup/restore.h"

#include "server/tools/backup/shard_loader.h"

namespace capstan::backup {
namespace {

// What an interrupted restore has left does not count as data.
void require_empty(FeedClient& target) {
  for (ShardId shard = 0; shard < target.shards(); ++shard) {
    const FeedStatus status = target.status(shard);
    if (status.target.role == TargetState::Role::kStandby)
      throw std::runtime_error("the target is a standby; --replace ends that and deletes its data");
    if (status.target.role == TargetState::Role::kPrimary && (status.keys > 0 || status.has_functions))
      throw std::runtime_error("the target holds data; --replace deletes it");
  }
}

}  // namespace

void restore(ObjectStore& store, const RecoveryPlan& plan, FeedClient& target, bool replace, const Progress& progress) {
  const auto phase = [&](const char* verb) {
    return [&progress, verb](double fraction, const std::string& what) { progress(fraction, verb + what); };
  };
  const auto ignore = [](ShardId, int64_t, std::string_view) {};
  if (!replace) require_empty(target);
  replay(store, plan, ignore, phase("verifying "));
  if (!replace) require_empty(target);  // clients may have written meanwhile

  std::vector<ShardLoader> loaders;
  for (ShardId shard = 0; shard < target.shards(); ++shard) {
    loaders.emplace_back(target, shard, target.status(shard).target, TargetState::Role::kRestore, replace);
    loaders.back().clear(SlotRange::of(target.map(), shard));
  }
  std::vector<std::vector<Overlap>> by_source(plan.backup.manifest.shards);
  for (const Overlap& overlap : overlaps(ShardMap(plan.backup.manifest.shards), target.map()))
    by_source[overlap.source].push_back(overlap);
  const size_t batch_bytes = std::min<size_t>(128 << 10, (32 << 20) / target.shards());
  const auto load = [&](ShardId source, int64_t, std::string_view changes) {
    for (const Overlap& overlap : by_source[source]) {
      ShardLoader& loader = loaders[overlap.target];
      loader.add(changes, overlap.slots);
      if (loader.queued_bytes() >= batch_bytes) loader.commit(true);
    }
  };
  replay(store, plan, load, phase("loading "));
  for (ShardLoader& loader : loaders) loader.commit(false);
  target.promote();
}

}  // namespace capstan::backup
