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

using FrameObserver = std::function<void(const Frame& frame, bool archived)>;

// Returns the number of segments that it has read.
size_t replay_files(ObjectStore& store, const RecoveryPlan& plan, const ChangeSink& sink, const FrameObserver& observe,
                    const Progress& progress) {
  const Manifest& manifest = plan.backup.manifest;
  if (!plan.backup.error.empty()) throw std::runtime_error(plan.backup.error);
  std::vector<ShardReplay> shards(manifest.shards, ShardReplay(sink));
  uint64_t keys = 0;
  const uint64_t checksum = read_frames(store, plan.backup.data(), [&](const Frame& frame) {
    if (frame.shard < shards.size()) shards[frame.shard].take(frame, INT64_MAX);
    observe(frame, false);
    keys += frame.snapshot_keys;
    progress(static_cast<double>(keys + 1) / static_cast<double>(manifest.keys + 1), "the backup");
  });
  if (checksum != manifest.data_checksum) throw DamagedFile(plan.backup.data().name, "it does not match its manifest");
  size_t segments = 0;
  while (segments < plan.segments.size() && reached_by_all(shards) < plan.until_ms) {
    read_frames(store, plan.segments[segments].object(), [&](const Frame& frame) {
      if (frame.shard < shards.size()) shards[frame.shard].take(frame, plan.until_ms);
      observe(frame, true);
    });
    progress(static_cast<double>(++segments) / static_cast<double>(plan.segments.size()), "the archive");
  }
  if (const int64_t reached_ms = reached_by_all(shards); reached_ms < plan.until_ms) {
    throw std::runtime_error("the archive has a gap after " + time_text(reached_ms) + ", so backup " + plan.backup.id +
                             " cannot reach " + time_text(plan.until_ms));
  }
  return segments;
}

// A flush that began shortly before the plan's end may reach further shards in later segments.
void look_ahead(ObjectStore& store, const RecoveryPlan& plan, size_t next, FlushTracker& flushes) try {
  const auto may_grow = [&](const FlushSpan& span) {
    const int64_t recent_ms = plan.segments[next - 1].complete_ms - FlushTracker::kLongestFlushMs;
    return span.first_ms < plan.until_ms && span.last_ms >= recent_ms;
  };
  for (; next < plan.segments.size(); ++next) {
    const std::vector<FlushSpan> spans = flushes.spans();
    if (std::none_of(spans.begin(), spans.end(), may_grow)) return;
    read_frames(store, plan.segments[next].object(), [&](const Frame& frame) { flushes.add_archive_frame(frame); });
  }
} catch (const DamagedFile&) {
  return;  // the recovery does not need this segment
}

}  // namespace

RecoveryPlan plan_recovery(const Catalog& catalog, const std::string& id, const std::string& until) {
  if (until.empty()) return {catalog.choose(id, INT64_MAX)};
  const int64_t wanted_ms = until == "latest" ? INT64_MAX : parse_time(until);
  if (catalog.segments().empty()) throw std::runtime_error("--until needs an archive, and this location has none");
  const Backup& backup = catalog.choose(id, wanted_ms);
  if (!backup.error.empty()) return {backup};  // replay() reports it
  const Segment* const own = catalog.last_segment(backup.generation);
  const int64_t end_ms = std::max(own == nullptr ? 0 : own->complete_ms, backup.manifest.finished_ms);
  const bool superseded = id.empty() && catalog.segments().back().generation() > backup.generation;
  if (wanted_ms > end_ms && (until != "latest" || superseded)) {
    throw std::runtime_error(
        "the archive ends at " + time_text(end_ms) +
        (superseded ? ", and has a gap until the first backup of the cluster that adopted the location" : ""));
  }
  if (backup.manifest.finished_ms == end_ms) return {backup};
  return {backup, catalog.segments_after(backup), std::min(wanted_ms, end_ms)};
}

void replay(ObjectStore& store, const RecoveryPlan& plan, const ChangeSink& sink, const Progress& progress) {
  replay_files(
      store, plan, sink, [](const Frame&, bool) {}, progress);
}

Rehearsal rehearse(ObjectStore& store, const RecoveryPlan& plan, const Progress& progress, const ChangeSink& sink) {
  Rehearsal result;
  std::optional<FlushTracker> with_archive;
  const auto observe = [&](const Frame& frame, bool archived) {
    if (!archived) return result.after_backup.add_backup_frame(frame);
    if (!with_archive) with_archive = result.after_backup;
    with_archive->add_archive_frame(frame);
  };
  const size_t segments = replay_files(store, plan, sink, observe, progress);
  if (!with_archive) {
    result.inside = result.after_backup.unfinished();
    return result;
  }
  look_ahead(store, plan, segments, *with_archive);
  for (const FlushSpan& span : with_archive->spans()) {
    if (span.contains(plan.until_ms)) result.inside = span;
  }
  return result;
}

}  // namespace capstan::backup
