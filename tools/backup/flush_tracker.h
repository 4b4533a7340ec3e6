// Finds the times at which a cluster held only a part of its keys: inside a FLUSHALL or FLUSHDB, which reaches each
// shard on its own, and inside a restore, an import or the installation of a standby's new copy.
//
// Records do not name their command, and an empty shard logs no flush at all. So the tracker goes by effects: a flush
// is under way while it has cleared one shard and another still has keys from before that.
#pragma once

#include <array>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "formats/feed/feed_messages.h"
#include "formats/feed/load_marks.h"
#include "tools/backup/handover.h"

namespace capstan::backup {

// One command, or several that overlap.
struct FlushSpan {
  static constexpr int64_t kUnfinished = INT64_MAX;

  int64_t first_ms = 0;     // a recovery until this time has none of it
  int64_t last_ms = 0;      // and one until any later time has all of it
  bool is_restore = false;  // or any other load

  bool contains(int64_t until_ms) const { return first_ms < until_ms && until_ms <= last_ms; }
};

class FlushTracker {
 public:
  // Shards that are cleared further apart count as flushed by separate commands.
  static constexpr int64_t kLongestFlushMs = 60'000;

  // First the frames of a backup, if there is one, and then those of a chain of segments, which may overlap it.
  void add_backup_frame(const Frame& frame);
  void add_archive_frame(const Frame& frame);
  // Oldest first. Only the latest ones are remembered.
  std::vector<FlushSpan> spans() const;
  // The span that the frames end in.
  std::optional<FlushSpan> unfinished() const;
  // False if the frames certainly end without keys.
  bool may_have_keys() const;

 private:
  using Databases = uint32_t;  // a bit for each

  // Tells since when a database has had keys, from a sample of them.
  class KeySample {
   public:
    explicit KeySample(bool known_empty = false) : unsampled_since_ms_(known_empty ? INT64_MAX : 0) {}
    void note(const Change& change, int64_t time_ms);
    // Gives the keys in the slots to another shard's sample.
    void move_to(KeySample& other, SlotRange slots);
    void add_unknown_keys() { unsampled_since_ms_ = 0; }
    int64_t surely_has_keys_since() const;
    int64_t may_have_keys_since() const { return std::min(surely_has_keys_since(), unsampled_since_ms_); }

   private:
    struct Key {
      uint64_t hash = 0;
      Slot slot = 0;
      int64_t since_ms = 0;
    };
    std::vector<Key> keys_;  // that exist
    int64_t unsampled_since_ms_;
  };

  struct ShardState {
    std::array<KeySample, kUserDatabases> databases;
    Clock seen;     // in the backup, or in the archive once that has begun
    Clock sampled;  // in either
    int64_t newest_ms = 0;
    int64_t changed_ms = 0;          // newest_ms at the last transaction that had changes
    bool changed_in_backup = false;  // the archive has repeated that transaction
    int64_t reached_ms = 0;
    std::optional<int64_t> restoring_since_ms;
    int64_t split_off_ms = 0;
    bool is_merged = false;
  };

  // One shard's part of a command.
  struct Clearing {
    ShardId shard = 0;
    Databases databases = 0;
    int64_t keys_since_ms = 0;  // none of the deleted keys was older
    FlushSpan span;
    // A load that the backup includes. The archive may begin between its parts, which must not shift later loads.
    bool in_backup = false;
  };

  struct Command {
    FlushSpan span;
    Databases databases = 0;
    std::vector<ShardId> shards;
    bool in_backup = false;
  };

  void add_frame(const Frame& frame);
  void add_transaction(ShardId id, ShardState& shard, const Transaction& transaction);
  void add_handover(const Handover& handover, bool samples);
  void end_restore(ShardId id, ShardState& shard);
  void remember(const Clearing& clearing);
  std::vector<Command> commands() const;
  bool is_unfinished(const Command& command) const;

  std::map<ShardId, ShardState> shards_;
  std::deque<Clearing> clearings_;
  int64_t backup_started_ms_ = 0;
  bool in_archive_ = false;
};

}  // namespace capstan::backup
