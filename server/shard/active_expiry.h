// Removes expired keys in the background, a slice at a time, with STRONG records. In a cluster only the leader does
// so. Belongs to the shard's worker.
#pragma once

#include "server/shard/command_runner.h"

namespace capstan {

class ActiveExpiry {
 public:
  static constexpr int64_t kIntervalMs = 100;
  static constexpr size_t kSliceKeys = 64;

  // The references outlive the object.
  ActiveExpiry(ShardState& shard, CommandRunner& runner) : shard_(shard), runner_(runner) {}

  void set_enabled(bool enabled) { enabled_ = enabled; }
  // Once per loop iteration. Returns true if the next slice can follow at once.
  bool turn(int64_t now_ms);

 private:
  ShardState& shard_;
  CommandRunner& runner_;
  bool enabled_ = true;
  int64_t next_expiry_ms_ = 0;
  bool slice_was_full_ = false;
  Completion last_expiry_;  // of the record that removed the last slice
};

}  // namespace capstan
