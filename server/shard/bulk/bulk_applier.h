// Rolls committed bulk writes forward, one chunk per record and loop iteration, and deletes abandoned staging keys
// (docs/internals/model.md, "Bulk writes"). All progress is in the keyspace, so a restarted node or a new leader
// continues the work. Belongs to the shard's worker.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "server/eval/bulk_format.h"
#include "server/shard/commands/record_committer.h"

namespace capstan {

class BulkApplier {
 public:
  // The references outlive the object.
  BulkApplier(ShardState& shard, RecordCommitter& records, LockGate& guard)
      : shard_(shard), records_(records), guard_(guard) {}

  // Returns true if it has written a record.
  bool turn(int64_t now_ms);
  // Whether this replica can be expected to end the locks by itself.
  bool makes_progress() const;
  // When a bulk write was last seen to advance, here or at the leader. Both times are monotonic.
  int64_t last_progress_ms(int64_t now_ms);
  // DEBUG SET-BULK-APPLY
  void set_enabled(bool on) { enabled_ = on; }

 private:
  bool may_write() const;
  bool has_room_for_copy() const;
  bool advance(const std::string& name, int64_t now_ms);
  void build_record(const KeyRef& staging);
  void move_chunks(const KeyRef& staging, const KeyRef& target, const BulkIntent& intent);
  ElementEffect effect_of(const KeyRef& target, const Element& element, const BulkIntent& intent);
  void cancel(const KeyRef& target);

  ShardState& shard_;
  RecordCommitter& records_;
  LockGate& guard_;
  Evaluation& evaluation_ = records_.evaluation();
  std::vector<std::string> round_;  // staging keys that have not had their turn
  std::deque<uint64_t> in_flight_;  // Raft indexes
  bool enabled_ = true;
  uint64_t staged_chunks_ = 0;  // at the last call of last_progress_ms()
  int64_t progress_ms_ = 0;
};

}  // namespace capstan
