// Feeds a standby cluster from its source. The cursors are stored in the standby, together with the changes.
//
// While it follows, the link applies every frame at once. Whatever takes several records or shards to become consistent
// (a gap, a FLUSHALL, a restore of the source) is a copy instead: the link stages it on all shards, and the servers
// install it (docs/internals/tools.md, "The standby link"). Only a shard that is still loading takes a copy directly.
// A transaction with keys in several of the standby's shards needs a copy too, as does a very large one. Such a *joint
// copy* holds only the next changes, and does not wait for the link to catch up. The standby's visible data is always
// a whole cut (feed_cut.h). The link also crosses each split or merge of the source in a joint copy, so all shards'
// cursors have one table.
#pragma once

#include "tools/backup/feed_cut.h"
#include "tools/backup/shard_loader.h"
#include "tools/backup/snapshot_diff.h"

namespace capstan::backup {

// Throws, with advice for the operator, unless the cluster is empty or a standby and was not promoted. Waits while a
// promotion is undecided.
void check_standby_target(FeedClient& target, const Log& log);

class StandbyLink {
 public:
  // Takes the target over from any other link. Throws as check_standby_target().
  StandbyLink(FeedClient& source, FeedClient& target, const ReadOptions& options, Log log);

  // Ends with an exception, normally Promoted or Interrupted.
  [[noreturn]] void run();
  // Throws if the target has been promoted, or has another loader.
  void check_target() { status_of(0); }
  // Call it after Promoted, which one shard can cause. Returns once all shards are writable, or throws.
  void await_promotion();
  // The source's next changes lead through incomplete states.
  void note_loading_source() { needs_copy_ |= !is_copying(); }
  void unsubscribe() { subscription_.try_cancel(); }

 private:
  struct Feed {
    Overlap overlap;
    size_t target = 0;   // in shards_
    FeedCursor cursor;   // of the changes that the loader has
    EarlyCommits early;  // likewise
    int64_t time_ms = 0;
    Clock origin;                 // of the shard's visible data
    bool needs_snapshot = false;  // the changes from `origin` on do not suffice
    bool behind = true;
    // During a copy.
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

  // Takes an index of shards_.
  StandbyStatus status_of(size_t shard);
  // Replaces all feeds if the ranges differ.
  void set_table(const SlotTable& table);
  void load_state();
  bool resume_copy(const std::vector<StagedCopy>& staged);
  static void load_cursors(TargetShard& shard, const std::string& cursors, int64_t time_ms);
  std::string cursors_of(const TargetShard& shard) const;
  void store(TargetShard& shard, StagedCopy::Phase phase = StagedCopy::Phase::kStaging);
  void store_if_due(TargetShard& shard);
  // Returns nullopt after a gap.
  std::optional<Frame> read(Feed& feed, const FeedCursor& cursor);
  [[noreturn]] void refuse_source(const std::string& reason);
  void load(TargetShard& shard, Feed& feed, const Frame& frame);
  void add_snapshot(TargetShard& shard, Feed& feed, const Frame& frame);
  void inspect_target();

  // These two read every feed once, and return whether more is waiting. A copy needs the second until it has caught up.
  bool follow();
  bool copy();
  void start_cut(FeedCut::From from);
  // Returns a frame for each feed.
  std::vector<Frame> advance_cut();
  bool join_if_needed(const std::vector<Frame>& frames, bool crosses);
  void cross(const Handover& handover);
  void release_retired_if_due();
  void give_up_table();
  bool is_behind() const;
  bool is_copying() const { return copy_ != 0 && !joint_since_ms_; }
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
  SlotTable table_;                  // the source's, at the feeds' cursors
  bool outdated_ = false;            // the cursors of the visible data belong to another table
  std::vector<TargetShard> shards_;  // in slot order
  std::vector<Feed*> feeds_;         // of all shards, in the order that cut_ has
  std::optional<FeedCut> cut_;
  std::optional<int64_t> joint_since_ms_;  // only during a joint copy
  uint64_t copy_ = 0;                      // 0: following
  bool needs_copy_ = false;                // a new one, also if one is under way
  int64_t caught_up_ms_ = 0;               // when all feeds of the copy first were
  bool read_a_load_ = false;               // in the last round; other feeds may have been read before that load
  int64_t inspected_ms_ = 0;
  int64_t released_ms_ = 0;
};

}  // namespace capstan::backup
