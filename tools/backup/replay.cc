#include "tools/backup/replay.h"

#include <algorithm>

#include "tools/backup/feed_cut.h"

namespace capstan::backup {
namespace {

using FrameObserver = std::function<void(const Frame& frame, bool archived)>;

void pass_transactions(const Frame& frame, SlotRange slots, const ChangeSink& sink) {
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) sink(slots, transaction.time_ms, transaction.changes);
}

// Returns the cut that the backup ends at.
std::vector<FeedCut::Start> replay_backup(ObjectStore& store, const Backup& backup, const ChangeSink& sink,
                                          const FrameObserver& observe, const Progress& progress) {
  if (!backup.error.empty()) throw std::runtime_error(backup.error);
  const SlotTable table = backup.manifest.table();
  std::vector<FeedCut::Start> ends;
  for (const ShardId shard : table.ids()) ends.push_back({shard, {}});
  uint64_t keys = 0;
  const uint64_t checksum = read_frames(store, backup.data(), [&](const Frame& frame) {
    if (!table.contains(frame.shard)) throw DamagedFile(backup.data().name, "it does not match its manifest");
    pass_transactions(frame, table.slots_of(frame.shard), sink);
    sink(table.slots_of(frame.shard), 0, frame.snapshot);
    FeedCut::Start& end = *std::ranges::lower_bound(ends, frame.shard, {}, &FeedCut::Start::shard);
    end.cursor.clock = frame.next.clock;
    end.time_ms = std::max(end.time_ms, frame.time_ms);
    if (const auto mark = PartMark::of(frame.snapshot); mark && mark->has_writes())
      end.early[mark->id] = frame.snapshot;
    observe(frame, false);
    keys += frame.snapshot_keys;
    progress(static_cast<double>(keys + 1) / static_cast<double>(backup.manifest.keys + 1), "reading the backup");
  });
  if (checksum != backup.manifest.data_checksum)
    throw DamagedFile(backup.data().name, "it does not match its manifest");
  return ends;
}

// Continues a backup up to a time. A replica applies causes before their effects, so any prefix of a shard's feed is
// causally consistent.
class ArchiveReplay {
 public:
  ArchiveReplay(SlotTable table, const std::vector<FeedCut::Start>& starts, int64_t until_ms, const ChangeSink& sink)
      : table_(std::move(table)), cut_(starts, FeedCut::From::kCut, until_ms), until_ms_(until_ms), sink_(sink) {}

  int64_t reached_ms() const {
    int64_t time_ms = INT64_MAX;
    for (size_t feed = 0; feed < cut_.feeds(); ++feed) time_ms = std::min(time_ms, cut_.received_ms(feed));
    return time_ms;
  }

  // A record may be in a later segment than its time says, because it gets that time before it commits. Nothing after a
  // gap helps.
  bool needs_segment() const {
    constexpr int64_t kLongestCommitMs = 5000;
    if (std::ranges::any_of(after_gap_, [this](size_t feed) { return cut_.received_ms(feed) < until_ms_; }))
      return false;
    const bool is_complete = complete_ms() >= until_ms_ && reached_ms() - kLongestCommitMs >= until_ms_;
    return !is_complete && (reached_ms() < until_ms_ || after_gap_.empty());
  }

  // A shard without a feed was merged before the backup, or split off behind a gap.
  void add(const Frame& frame) {
    const std::optional<size_t> feed = cut_.feed_of(frame.shard);
    if (!feed) return;
    after_gap_.erase(*feed);
    if (!cut_.add(*feed, frame)) after_gap_.insert(*feed);
  }

  // If the archive lacks a commit, all shards stop at the time of its decision. So none may run ahead of the others
  // near the end. Before that, a wrong clock must not make the changes pile up in memory.
  void pass_changes() {
    constexpr int64_t kAlignedMs = 60'000;
    const int64_t limit_ms = std::max(complete_ms(), until_ms_ - kAlignedMs);
    while (true) {
      cut_.advance(limit_ms);
      for (const auto& [shard, slots] : table_.ranges())
        pass_transactions(cut_.take(*cut_.feed_of(shard)), slots, sink_);
      const std::optional<Handover> handover = cut_.next_handover(limit_ms);
      if (!handover) return;
      table_ = handover->apply(table_);
      cut_.cross(*handover);
    }
  }

  // Returns the time before which every change was passed on.
  int64_t finish() {
    pass_changes();
    if (cut_.is_inside_reordering()) {
      throw std::runtime_error("a failover reordered concurrent writes around " + time_text(until_ms_) +
                               ": choose a slightly earlier or later time");
    }
    for (const auto& [shard, slots] : table_.ranges()) {
      for (const auto& [id, changes] : cut_.early_commits(*cut_.feed_of(shard))) sink_(slots, 0, changes);
    }
    return std::min(until_ms_, cut_.stopped_at_ms());
  }

 private:
  int64_t complete_ms() const { return std::min(reached_ms(), cut_.oldest_incomplete_ms()); }

  SlotTable table_;  // at the cut
  FeedCut cut_;
  std::set<size_t> after_gap_;  // the feeds whose last frame was ignored
  const int64_t until_ms_;
  const ChangeSink& sink_;
};

struct Replayed {
  size_t segments = 0;  // that were read
  int64_t until_ms = 0;
};

Replayed replay_files(ObjectStore& store, const RecoveryPlan& plan, const ChangeSink& sink,
                      const FrameObserver& observe, const Progress& progress) {
  const std::vector<FeedCut::Start> starts = replay_backup(store, plan.backup, sink, observe, progress);
  if (plan.until_ms == 0) return {};
  ArchiveReplay archive(plan.backup.manifest.table(), starts, plan.until_ms, sink);
  size_t segments = 0;
  bool reached = false;
  try {
    while (segments < plan.segments.size() && archive.needs_segment()) {
      reached = archive.reached_ms() >= plan.until_ms;
      read_frames(store, plan.segments[segments].object(), [&](const Frame& frame) {
        archive.add(frame);
        observe(frame, true);
      });
      archive.pass_changes();
      progress(static_cast<double>(++segments) / static_cast<double>(plan.segments.size()), "reading the archive");
    }
  } catch (const DamagedFile&) {
    if (!reached) throw;  // otherwise the segment was read only for a missing commit
  }
  if (archive.reached_ms() < plan.until_ms) {
    throw std::runtime_error("the archive has a gap after " + time_text(archive.reached_ms()) + ", so backup " +
                             plan.backup.id + " cannot reach " + time_text(plan.until_ms));
  }
  return {segments, archive.finish()};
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
  const Replayed replayed = replay_files(store, plan, sink, observe, progress);
  result.until_ms = replayed.until_ms;
  if (!with_archive) {
    result.inside = result.after_backup.unfinished();
    return result;
  }
  look_ahead(store, plan, replayed.segments, *with_archive);
  for (const FlushSpan& span : with_archive->spans()) {
    if (span.contains(result.until_ms)) result.inside = span;
  }
  return result;
}

}  // namespace capstan::backup
