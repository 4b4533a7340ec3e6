#include "server/tools/backup/replay.h"

#include <algorithm>

namespace capstan::backup {
namespace {

// Takes a prefix of one shard's feed. A replica applies causes before their effects, so any prefix is causally
// consistent.
class ShardReplay {
 public:
  explicit ShardReplay(const ChangeSink& sink) : sink_(sink) {}

  int64_t reached_ms() const { return reached_ms_; }

  // Ignores a frame that follows a gap, so that reached_ms() stops there.
  void take(const Frame& frame, int64_t until_ms) {
    if (reached_ms_ >= until_ms || (!have_.empty() && !have_.covers(frame.from))) return;
    Clock at = frame.from;
    Decoder in(frame.transactions);
    for (Transaction transaction; transaction.decode(in); at.set(transaction.dot.log, transaction.dot.number)) {
      if (!repeating_ && have_.covers(transaction.dot)) continue;
      if (transaction.time_ms >= until_ms && !have_.covers(transaction.dot)) return stop(at, until_ms);
      repeating_ = true;
      sink_(frame.shard, transaction.time_ms, transaction.changes);
    }
    sink_(frame.shard, 0, frame.snapshot);
    if (at.covers(have_)) {
      repeating_ = false;
      reached_ms_ = std::max(reached_ms_, frame.time_ms);
    }
    have_.merge(at);
  }

 private:
  void stop(const Clock& at, int64_t until_ms) {
    if (repeating_ && !at.covers(have_)) {
      throw std::runtime_error("a failover reordered concurrent writes around " + time_text(until_ms) +
                               ": choose a slightly earlier or later time");
    }
    reached_ms_ = until_ms;
  }

  const ChangeSink& sink_;
  Clock have_;
  // A new transaction may have overwritten known ones, which are then applied again (ChangeBuffer::read).
  bool repeating_ = false;
  int64_t reached_ms_ = 0;
};

int64_t reached_by_all(const std::vector<ShardReplay>& shards) {
  int64_t reached_ms = INT64_MAX;
  for (const ShardReplay& shard : shards) reached_ms = std::min(reached_ms, shard.reached_ms());
  return reached_ms;
}

}  // namespace

RecoveryPlan plan_recovery(const Catalog& catalog, const std::string& id, const std::string& until) {
  if (until.empty()) return {catalog.choose(id, INT64_MAX)};
  const int64_t wanted_ms = until == "latest" ? INT64_MAX : parse_time(until);
  if (catalog.segments().empty()) throw std::runtime_error("--until needs an archive, and this location has none");
  const int64_t end_ms = catalog.segments().back().complete_ms;
  if (until != "latest" && wanted_ms > end_ms) throw std::runtime_error("the archive ends at " + time_text(end_ms));
  const Backup& backup = catalog.choose(id, wanted_ms);
  if (backup.manifest.finished_ms >= end_ms) return {backup};
  return {backup, catalog.segments_after(backup), std::min(wanted_ms, end_ms)};
}

void replay(ObjectStore& store, const RecoveryPlan& plan, const ChangeSink& sink, const Progress& progress) {
  const Manifest& manifest = plan.backup.manifest;
  if (!plan.backup.damage.empty()) throw std::runtime_error(plan.backup.damage);
  std::vector<ShardReplay> shards(manifest.shards, ShardReplay(sink));
  uint64_t keys = 0;
  const uint64_t checksum = read_frames(store, plan.backup.data(), [&](const Frame& frame) {
    if (frame.shard < shards.size()) shards[frame.shard].take(frame, INT64_MAX);
    keys += frame.snapshot_keys;
    progress(static_cast<double>(keys + 1) / static_cast<double>(manifest.keys + 1), "the backup");
  });
  if (checksum != manifest.data_checksum) throw DamagedFile(plan.backup.data().name, "it does not match its manifest");
  for (size_t i = 0; i < plan.segments.size() && reached_by_all(shards) < plan.until_ms; ++i) {
    read_frames(store, plan.segments[i].object(), [&](const Frame& frame) {
      if (frame.shard < shards.size()) shards[frame.shard].take(frame, plan.until_ms);
    });
    progress(static_cast<double>(i + 1) / static_cast<double>(plan.segments.size()), "the archive");
  }
  if (const int64_t reached_ms = reached_by_all(shards); reached_ms < plan.until_ms) {
    throw std::runtime_error("the archive has a gap after " + time_text(reached_ms) + ", so backup " + plan.backup.id +
                             " cannot reach " + time_text(plan.until_ms));
  }
}

}  // namespace capstan::backup
