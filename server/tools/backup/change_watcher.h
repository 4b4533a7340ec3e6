// Reads the transactions of all shards for `capstan-admin changes`. Each comes with a cursor from which to resume.
#pragma once

#include <map>
#include <set>

#include "server/tools/backup/feed_client.h"

namespace capstan::backup {

// A position in every shard's feed, and its text form (docs/changes.md).
class WatchCursor {
 public:
  // At the present.
  explicit WatchCursor(const SlotTable& table);
  // Throws if the text is no cursor of a cluster with these shards.
  WatchCursor(const SlotTable& table, const std::string& text);

  const FeedCursor& of(ShardId shard) const { return shards_.at(shard).cursor; }
  SlotRange slots(ShardId shard) const { return shards_.at(shard).slots; }
  void set(ShardId shard, const Clock& clock, int64_t newest_ms);
  std::string text() const;

 private:
  struct Entry {
    SlotRange slots;
    FeedCursor cursor;
    std::string bytes;
  };
  std::map<ShardId, Entry> shards_;
};

class ChangeWatcher {
 public:
  using Sink = std::function<void(ShardId shard, const Transaction& transaction)>;

  ChangeWatcher(FeedClient& source, WatchCursor cursor) : source_(source), cursor_(std::move(cursor)) {}

  // During a call of the sink, the position after its transaction.
  const WatchCursor& cursor() const { return cursor_; }
  // Passes on the next frame of a shard. Returns whether the shard is caught up.
  bool poll(ShardId shard, const Sink& sink);
  // Whether the shard has been caught up once, and the bulk writes that had committed by then are complete. Their
  // clients have had a reply, but the records of their elements come later.
  bool has_reached_present(ShardId shard) const;
  // For how long the shard's frames have shown no progress of those writes. Precondition: poll().
  int64_t stalled_ms(ShardId shard) const { return progress_.at(shard).stalled_ms; }
  // The latest time that a shard has reported.
  int64_t time_ms() const { return time_ms_; }

 private:
  struct Progress {
    bool was_caught_up = false;
    std::set<std::string, std::less<>> bulk_writes;  // their keys' names
    int64_t advanced_ms = 0;
    int64_t stalled_ms = 0;

    // Returns whether one of the writes has advanced.
    bool note_bulk_writes(std::string_view changes);
  };

  FeedClient& source_;
  WatchCursor cursor_;
  std::map<ShardId, Progress> progress_;
  int64_t time_ms_ = 0;
};

}  // namespace capstan::backup
