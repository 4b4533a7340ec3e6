// One replica's change feed: the snapshot and the transactions behind backups, the archive and standby clusters
// (docs/internals/tools.md, "The change feed"). While the shard has a subscriber, every replica logs what it applies,
// so a reader can continue after a restart and at the next leader. Belongs to the shard's worker.
#pragma once

#include "base/result.h"
#include "server/eval/database_numbers.h"
#include "server/feed/change_capture.h"
#include "server/feed/change_log.h"
#include "server/feed/change_watch.h"
#include "server/feed/feed_control.h"
#include "server/feed/feed_stats.h"
#include "server/feed/target_guard.h"

namespace capstan::backup {

class ChangeFeed {
 public:
  // Call it before the journal is replayed.
  ChangeFeed(lmdb_store::Keyspace& keyspace, lmdb_store::FileSystem& files, const std::string& shard_directory);

  // Call it right after the keyspace has applied the record.
  void applied(const Record& record) {
    watch_.applied(record);
    if (in_use()) [[unlikely]]
      note(record);
  }
  // Call it after recovery, and once per loop iteration.
  void turn(int64_t now_ms) {
    if (keyspace_.meta().rebuilding()) watch_.note_change();  // a state transfer makes no records
    if (!in_use()) return;
    maintain(now_ms);
    log_.turn(now_ms);
  }
  // Call it when a flush job takes its rows. Returns FlushJob::prepare.
  std::function<void()> checkpoint();

  bool read_only() const { return target_.read_only(); }
  const FeedControl& control() const { return control_; }
  ChangeWatch& watch() { return watch_; }
  TargetGuard& target() { return target_; }
  // Whether a subscriber shows its transactions to a user, and so needs one for each command.
  bool has_user_reader() const { return has_user_reader_; }
  // Whether a standby's link subscribes, which needs to tell groups from transactions (format/group_mark.h).
  bool has_link() const { return has_link_; }

  // What to fetch before the next read from this cursor.
  lmdb_store::WantedRows plan_read(const FeedCursor& cursor, SlotRange slots);
  // Errors are replies for the client.
  Result<Frame> read(const FeedCursor& cursor, SlotRange slots, int64_t now_ms);
  // The same for the target of a split or merge, which also reads slots that the shard has released.
  Result<Frame> read_for_transfer(const FeedCursor& cursor, SlotRange slots, int64_t now_ms);
  // A tool has lately read a part of a snapshot here.
  bool serves_snapshot(int64_t now_ms) const;
  // For any replica. The frame may contain weak writes that have not settled, and has no snapshot.
  Result<Frame> read_history(const FeedCursor& cursor, int64_t now_ms);
  FeedStats stats(int64_t now_ms) const;
  uint64_t memory_bytes() const { return changes_.capacity() + capture_.memory_bytes() + log_.memory_bytes(); }

 private:
  bool in_use() const { return control_digest_ != 0 || keyspace_.slots().keys(kFeedDatabase) != 0 || log_.in_use(); }
  // Whether the keys are exactly those of the applied clock.
  bool exact() const { return !keyspace_.meta().rebuilding() && !keyspace_.meta().has_newer_rows(); }
  void note(const Record& record);
  bool capture(const Record& record);
  bool capture_changes(const Record& record);
  uint64_t stored_control_digest() const;
  void load_control();
  void maintain(int64_t now_ms);
  Result<Frame> read_log(const FeedCursor& cursor, int64_t now_ms);
  bool is_of_this_shard(const Clock& reader) const;

  lmdb_store::Keyspace& keyspace_;
  ChangeCapture capture_;
  AppliedDatabaseMap databases_{keyspace_};
  ChangeLog log_;
  FeedControl control_;
  TargetGuard target_;
  ChangeWatch watch_;
  uint64_t control_digest_ = 0;
  uint64_t max_bytes_ = 0;  // of the log
  bool replaying_;          // the journal is being replayed up to the end of the log
  bool loading_ = false;    // as the log's marks have it (load_marks.h)
  bool feeds_transfer_ = false;
  bool has_user_reader_ = false;
  bool has_link_ = false;
  int64_t now_ms_ = 0;
  int64_t snapshot_read_ms_ = 0;
  std::string changes_;
};

}  // namespace capstan::backup
