// Feeds a standby cluster from its source. The cursors are stored in the standby, together with the changes.
//
// While it follows, the link applies every frame at once. Whatever takes several records or shards to become consistent
// (a gap, a FLUSHALL, a restore of the source) is a copy instead: the link stages it on all shards, and the servers
// install it (docs/standby.md, "How it works"). Only a shard that is still loading takes a copy directly.
#pragma once

#include "server/tools/backup/shard_loader.h"
#include "server/tools/backup/snapshot_diff.h"

namespace capstan::backup {

// Throws, with advice for the operator, unless the cluster is empty or a standby and was not promoted.
void check_standby_target(FeedClient& target);

class StandbyLink {
 public:
  // Takes the target over from any other link. Throws as check_standby_target().
  StandbyLink(FeedClient& source, FeedClient& target, const ReadOptions& options, Log log);

  // Ends with an exception, normally Promoted or Interrupted.
  [[noreturn]] void run();
  // Throws if the target has been promoted, or has another loader.
  void check_target() { status_of(0); }
  // The source's next changes lead through incomplete states.
  void note_loading_source() { needs_copy_ |= copy_ == 0; }
  void unsubscribe() { subscription_.try_cancel(); }

 private:
  struct Feed {
    Overlap overlap;
    FeedCursor cursor;
    int64_t time_ms = 0;
    Clock origin;                 // of the shard's visible data
    bool needs_snapshot = false;  // the changes from `origin` on do not suffice
    // During a copy.
    bool behind = true;
    uint64_t flushes = 0;
    std::unique_ptr<SnapshotDiff> diff;
  };
  struct TargetShard {
    ShardLoader loader;
    std::vector<Feed> feeds;
    int64_t committed_ms = 0;
    uint64_t weak_records = 0;  // that the current copy accounts for
    bool damaged = false;       // its keys cannot be compared, so the copy replaces all of them
  };

  StandbyStatus status_of(ShardId shard);
  void load_state();
  static void load_cursors(TargetShard& shard, const std::string& cursors, int64_t time_ms);
  void store(TargetShard& shard, StagedCopy::Phase phase = StagedCopy::Phase::kStaging);
  // Returns nullopt after a gap.
  std::optional<Frame> read(Feed& feed);
  [[noreturn]] void refuse_source(const std::string& reason);
  void load(TargetShard& shard, Feed& feed, const Frame& frame);
  void add_snapshot(TargetShard& shard, Feed& feed, const Frame& frame);
  void inspect_target();

  // These two read every feed once, and return whether more is waiting.
  bool follow();
  bool copy();
  std::optional<Frame> read_while_following(Feed& feed);
  void begin_copy();
  bool copy_is_consistent();
  void install_copy();
  int64_t reached_ms() const;

  FeedClient& source_;
  FeedClient& target_;
  const ReadOptions options_;
  const Log log_;
  const std::string target_name_;
  Subscription subscription_;
  std::vector<TargetShard> shards_;
  uint64_t copy_ = 0;         // 0: following
  bool needs_copy_ = false;   // a new one, also if one is under way
  int64_t caught_up_ms_ = 0;  // when all feeds of the copy first were
  int64_t inspected_ms_ = 0;
};

}  // namespace capstan::backup
