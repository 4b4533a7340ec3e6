// Feeds a standby cluster from its source. The cursors are stored in the standby, together with the changes.
#pragma once

#include "server/tools/backup/shard_loader.h"

namespace capstan::backup {

class StandbyLink {
 public:
  // Throws unless the target is empty, or already a standby.
  StandbyLink(FeedClient& source, FeedClient& target, const ReadOptions& options, Log log);

  // Ends with an exception, normally Promoted or Interrupted.
  [[noreturn]] void run();
  // Throws Promoted if the target is no longer a standby.
  void check_target();
  void unsubscribe() { subscription_.try_cancel(); }

 private:
  struct Feed {
    Overlap overlap;
    FeedCursor cursor;
    int64_t time_ms = 0;
  };
  struct TargetShard {
    ShardLoader loader;
    std::vector<Feed> feeds;
    int64_t committed_ms = 0;
  };

  static void load_cursors(TargetShard& shard);
  void commit(TargetShard& shard);
  // Returns whether more is waiting.
  bool follow(TargetShard& shard, Feed& feed);
  int64_t reached_ms() const;

  FeedClient& source_;
  FeedClient& target_;
  const ReadOptions options_;
  const Log log_;
  Subscription subscription_;
  std::vector<TargetShard> shards_;
};

}  // namespace capstan::backup
