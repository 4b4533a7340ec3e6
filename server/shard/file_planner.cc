#include "server/shard/file_planner.h"

#include <algorithm>

#include "lmdb-store/backend/store_rewrite.h"

namespace capstan {
namespace {

constexpr int64_t kAfterFailedRewriteMs = 10'000;
constexpr int64_t kBetweenSalvagesMs = 1000;
constexpr int64_t kBetweenTidiesMs = 60'000;  // a queue fills and drains again and again

// The estimate assumes that the pages stay as full as they were, but a compaction fills them. So where much depends on
// it, a compaction is tried with half of that space. Its floor stops it if it needs more than there is.
FileJob compaction_that_shrinks(const FileFacts& facts) {
  const bool is_urgent = facts.is_requested || facts.is_disk_short;
  return {FileJob::Kind::kCompact, lmdb_store::DiskUse::kShrinking, facts.compacted_bytes / (is_urgent ? 2 : 1)};
}

FileJob plan_salvage(const FileFacts& facts) {
  if (facts.running == Rewrite::kCompaction) return {FileJob::Kind::kCancelCompaction};
  const int64_t pause_ms = facts.has_last_failed ? kAfterFailedRewriteMs : kBetweenSalvagesMs;
  if (facts.last == Rewrite::kSalvage && facts.since_last_ms < pause_ms) return {};
  const bool is_flushing = facts.flush != FlushPhase::kIdle && facts.flush != FlushPhase::kBetweenJobs;
  if (is_flushing) return {FileJob::Kind::kAwaitFlush};
  FileJob salvage =
      is_worth_compacting(facts.file_bytes, facts.compacted_bytes) ? compaction_that_shrinks(facts) : FileJob();
  salvage.kind = FileJob::Kind::kSalvage;
  return salvage;
}

FileJob compaction_for(lmdb_store::DiskUse use, uint64_t bytes) {
  return {FileJob::Kind::kCompact, use, lmdb_store::space_for_copy(bytes)};
}

FileJob plan_compaction(const FileFacts& facts) {
  using lmdb_store::DiskUse;
  const bool is_wasteful = is_worth_compacting(facts.file_bytes, facts.compacted_bytes);
  if (facts.is_requested)
    return is_wasteful ? compaction_that_shrinks(facts) : compaction_for(DiskUse::kRequired, facts.compacted_bytes);
  if (facts.last == Rewrite::kCompaction && facts.has_last_failed && facts.since_last_ms < kAfterFailedRewriteMs)
    return {};
  // The old file stays, so this frees nothing.
  if (facts.is_kept) return compaction_for(DiskUse::kOptionalCopy, facts.compacted_bytes);
  // Other shards cannot use this file's free pages. So on a full disk, even a small file is compacted.
  if ((facts.was_cleared || facts.is_disk_short) && is_mostly_free(facts.file_bytes, facts.used_bytes))
    return compaction_that_shrinks(facts);
  if (facts.is_in_transfer || (facts.since_last_ms < kBetweenTidiesMs && !facts.refuses_writes)) return {};
  // The rest of a round of flushes may delete more.
  if (is_wasteful && (facts.flush == FlushPhase::kIdle || facts.is_untidy)) return compaction_that_shrinks(facts);
  return facts.is_untidy ? compaction_for(DiskUse::kOptionalCopy, facts.used_bytes) : FileJob();
}

}  // namespace

bool is_worth_compacting(uint64_t file_bytes, uint64_t compacted_bytes) {
  constexpr uint64_t kMinFreedBytes = 16 << 20;
  return file_bytes >= compacted_bytes + std::max(compacted_bytes / 2, kMinFreedBytes);
}

bool is_mostly_free(uint64_t file_bytes, uint64_t compacted_bytes) {
  constexpr uint64_t kMinFileBytes = 1 << 20;
  return file_bytes >= std::max(2 * compacted_bytes, kMinFileBytes);
}

FileJob plan_file_job(const FileFacts& facts) {
  if (facts.running == Rewrite::kSalvage) return {};
  if (facts.is_damaged) return plan_salvage(facts);
  // A merge compacts too, and keeps up with a load for which flushes in place are too slow.
  if (facts.running == Rewrite::kCompaction) {
    const bool gives_way = facts.flush == FlushPhase::kInsteadOfMerge && !facts.is_running_on_request;
    return {gives_way ? FileJob::Kind::kCancelCompaction : FileJob::Kind::kNone};
  }
  return facts.flush == FlushPhase::kMerge ? FileJob() : plan_compaction(facts);
}

}  // namespace capstan
