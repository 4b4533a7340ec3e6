// Loads changes into one shard of a restore's target or a standby, from source shards with any slots.
#pragma once

#include <string>
#include <vector>

#include "server/tools/backup/feed_client.h"

namespace capstan::backup {

// The slots that a source shard and a target shard have in common.
struct Overlap {
  ShardId source = 0;
  ShardId target = 0;
  SlotRange slots;
};
std::vector<Overlap> overlaps(const ShardMap& source, const ShardMap& target);

class ShardLoader {
 public:
  // Makes the shard read-only, and fences off its previous loader. A standby that stays one keeps its cursors.
  ShardLoader(FeedClient& target, ShardId shard, const TargetState& current, TargetState::Role role, bool replace);

  // Queues the changes to these slots.
  void add(std::string_view changes, SlotRange slots);
  // Queues the removal of everything in these slots.
  void clear(SlotRange slots);
  size_t queued_bytes() const { return queued_.size(); }
  // Applies the queue as one transaction, followed by any further siblings. Stores the arguments with the last step.
  void commit(bool loading, int64_t source_time_ms = 0, const std::string& cursors = "");
  const TargetState& state() const { return state_; }

 private:
  void erase(Database database, SlotRange slots);
  void send(std::string_view changes);

  FeedClient& target_;
  const ShardId shard_;
  const SlotRange slots_;
  TargetState state_;
  std::string queued_;
};

}  // namespace capstan::backup
