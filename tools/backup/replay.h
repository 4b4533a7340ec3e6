// Reads a backup, and then the archive up to a point in time. The result has no part of a transaction without the
// others. Throws at damage and at gaps.
#pragma once

#include "tools/backup/catalog.h"
#include "tools/backup/feed_client.h"
#include "tools/backup/flush_tracker.h"

namespace capstan::backup {

struct RecoveryPlan {
  Backup backup;
  std::vector<Segment> segments;
  int64_t until_ms = 0;  // exclusive; 0: only the backup
};

// `id` and `until` are the command line's, and may be empty.
RecoveryPlan plan_recovery(const Catalog& catalog, const std::string& id, const std::string& until);

// Gets each key's changes in order, with the slots that their shard owned then. Changes to other slots do not count.
// The time is 0 for a snapshot and for an early commit.
using ChangeSink = std::function<void(SlotRange slots, int64_t time_ms, std::string_view changes)>;

void replay(ObjectStore& store, const RecoveryPlan& plan, const ChangeSink& sink, const Progress& progress);

struct Rehearsal {
  FlushTracker after_backup;        // has seen the backup's frames, and no segment
  std::optional<FlushSpan> inside;  // the flush or restore that the plan ends in
  int64_t until_ms = 0;             // the plan's, or an earlier time that keeps a transaction whole
};

// Reads all that replay() would, and changes nothing.
Rehearsal rehearse(
    ObjectStore& store, const RecoveryPlan& plan, const Progress& progress,
    const ChangeSink& sink = [](SlotRange, int64_t, std::string_view) {});

}  // namespace capstan::backup
