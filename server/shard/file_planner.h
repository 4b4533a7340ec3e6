// Decides what happens next to a shard's data file (docs/internals/storage.md, "Compaction"). It is a pure
// function of the file's facts; StoreMaintenance gathers them and carries the decision out.
#pragma once

#include <cstdint>

#include "lmdb-store/io/disk_space.h"

namespace capstan {

// A file has one rewrite at a time. Flushes in place run beside a compaction, but not beside a merge or a salvage.
enum class Rewrite : uint8_t {
  kNone,
  kCompaction,
  kAwaitedSalvage,  // the running flush has to end first
  kSalvage,
};

constexpr bool pauses_flushes(Rewrite rewrite) {
  return rewrite == Rewrite::kAwaitedSalvage || rewrite == Rewrite::kSalvage;
}

enum class FlushPhase : uint8_t {
  kIdle,
  kBetweenJobs,  // of a round
  kInPlace,
  kInsteadOfMerge,  // in place, only because a compaction is running
  kMerge,
};

struct FileFacts {
  // --- the file
  uint64_t file_bytes = 0;
  uint64_t used_bytes = 0;
  uint64_t compacted_bytes = 0;  // an estimate
  bool is_damaged = false;
  bool is_untidy = false;  // its pages are out of order, or half empty

  // --- other reasons for a new file
  bool is_requested = false;  // a client, a split or a merge of shards waits for a compaction
  bool is_kept = false;       // the file is also a PreviousFile
  bool was_cleared = false;   // a FLUSHDB or FLUSHALL has just been flushed

  // --- the shard
  Rewrite running = Rewrite::kNone;
  bool is_running_on_request = false;
  FlushPhase flush = FlushPhase::kIdle;
  bool is_in_transfer = false;  // a state transfer, a split or a merge uses the file, or will compact it
  bool is_disk_short = false;   // less than the reserve is free
  bool refuses_writes = false;  // for lack of space on this disk

  // --- the last rewrite that was tried, apart from merges
  Rewrite last = Rewrite::kNone;
  bool has_last_failed = false;
  int64_t since_last_ms = INT64_MAX;
};

struct FileJob {
  enum class Kind : uint8_t { kNone, kCancelCompaction, kAwaitFlush, kSalvage, kCompact };

  Kind kind = Kind::kNone;
  // A compaction starts only if this claim is granted. A salvage falls back on it, if its use is kShrinking.
  lmdb_store::DiskUse use = lmdb_store::DiskUse::kRequired;
  uint64_t claim_bytes = 0;
};

FileJob plan_file_job(const FileFacts& facts);

// Whether a compaction frees enough to be worth its writes.
bool is_worth_compacting(uint64_t file_bytes, uint64_t compacted_bytes);
// Less than half of the file is in use. It need not be large.
bool is_mostly_free(uint64_t file_bytes, uint64_t compacted_bytes);

}  // namespace capstan
