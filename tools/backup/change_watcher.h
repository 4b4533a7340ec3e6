// Reads the transactions of all shards for `capstan-admin changes`. Each comes with a cursor from which to resume.
#pragma once

#include <map>
#include <set>

#include "tools/backup/feed_client.h"
#include "tools/backup/handover.h"

namespace capstan::backup {

// A position in every shard's feed, the slot table there, and their text form (docs/reference/changes.md).
class WatchCursor {
 public:
  // After these frames, one of each shard.
  WatchCursor(SlotTable table, const std::vector<Frame>& frames);
  // Throws if the text is no cursor of a cluster that now has this table.
  WatchCursor(const SlotTable& current, const std::string& text);

  const SlotTable& table() const { return table_; }
  const FeedCursor& of(ShardId shard) const { return shards_.at(shard).cursor; }
  void set(ShardId shard, const Clock& clock, int64_t newest_ms);
  void cross(const Handover& handover);
  std::string text() const;

 private:
  struct Entry {
    FeedCursor cursor;
    std::string bytes;
  };
  SlotTable table_;
  std::map<ShardId, Entry> shards_;
};

class ChangeWatcher {
 public:
  using Sink = std::function<void(ShardId shard, const Transaction& transaction)>;

  ChangeWatcher(FeedClient& source, WatchCursor cursor) : source_(source), cursor_(std::move(cursor)) {}

  // During a call of the sink, the position after its transaction.
  const WatchCursor& cursor() const { return cursor_; }
  // Passes on the next frame of a shard. Returns whether the shard is caught up. It may change the cursor's table.
  bool poll(ShardId shard, const Sink& sink);
  // The shards to poll until all have reached the present.
  std::vector<ShardId> shards_behind() const;
  // For how long the shard's frames have shown no progress of those writes.
  int64_t stalled_ms(ShardId shard) const { return progress_.contains(shard) ? progress_.at(shard).stalled_ms : 0; }
  // The latest time that a shard has reported; 0 before the first poll().
  int64_t time_ms() const { return time_ms_; }

 private:
  struct Progress {
    bool was_caught_up = false;
    std::set<std::string, std::less<>> bulk_writes;  // their keys' names
    int64_t advanced_ms = 0;
    int64_t stalled_ms = 0;
    std::optional<Handover> merge;  // its cursor stands before this mark, until the other shard's does too

    // Returns whether one of the writes has advanced.
    bool note_bulk_writes(std::string_view changes);
  };

  // Whether the shard has been caught up once, and the bulk writes that had committed by then are complete. Their
  // clients have had a reply, but the records of their elements come later.
  bool has_reached_present(ShardId shard) const;
  bool waits_for_merge(ShardId shard) const;
  // Returns false if the shard has to wait before the handover.
  bool try_crossing(ShardId shard, const Handover& handover);

  FeedClient& source_;
  WatchCursor cursor_;
  std::map<ShardId, Progress> progress_;
  int64_t time_ms_ = 0;
};

}  // namespace capstan::backup
