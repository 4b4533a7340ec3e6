// The progress of a live export. The target stores it atomically with every batch, so the tool needs no state of its
// own, and a target that restarts with older data also has the matching position.
#pragma once

#include <set>
#include <stdexcept>

#include "base/database_map.h"
#include "tools/backup/feed_cut.h"

namespace capstan::tools {

// The target's data cannot be brought up to date by changes.
struct NeedsNewCopy : std::runtime_error {
  explicit NeedsNewCopy(const std::string& reason)
      : runtime_error(reason + "; run the export with --replace to copy all data again"), cause(reason) {}

  std::string cause;
};

struct ExportPosition {
  // The numbers are stored.
  enum class Phase : uint8_t {
    kPrepared = 0,    // by import --fallback; the target has the data as of the cursors, without indexes
    kCopying = 1,     // the keys from `copy` on are missing
    kCatchingUp = 2,  // transactions across shards may be incomplete
    kFollowing = 3,
    kFinishing = 4,  // some TTLs may be restored, and some indexes deleted
  };

  Phase phase = Phase::kCopying;
  std::string subscriber;
  int64_t time_ms = 0;  // the source's time that the target has reached; before kFollowing, that of the start
  SlotTable table;
  std::vector<backup::FeedCut::Start> feeds;  // by ascending shard
  backup::SnapshotPosition copy{kFunctionDatabase};
  DatabaseMap databases;
  std::set<std::string> bulk_writes;  // the keys of those that are committed but incomplete
  std::optional<uint64_t> rules;      // a hash of the resolve rules, once they have chosen among siblings
  bool is_fallback = false;           // it began with kPrepared
  bool had_conflicts = false;
  bool had_field_ttls = false;
  bool has_skipped = false;  // unsupported content
  bool had_ttls = false;
  bool has_far_ttls = false;  // release 0.4 has begun the export, and postponed TTLs in its own way
  bool replaced = false;      // a run had --replace, so a supervisor may repeat that option
  uint64_t replicas = 0;      // the most that the target has had

  bool is_following() const { return phase != Phase::kCopying && phase != Phase::kCatchingUp; }
  // Whether the target has a state that the source has had.
  bool is_consistent() const { return is_following() && bulk_writes.empty(); }

  void encode(Encoder& out) const;
  static ExportPosition decode(Decoder& in);
};

}  // namespace capstan::tools
