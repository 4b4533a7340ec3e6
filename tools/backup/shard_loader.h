// Loads changes into one shard of a restore's target or a standby, from source shards with any slots.
#pragma once

#include <string>
#include <vector>

#include "formats/feed/standby_messages.h"
#include "tools/backup/feed_client.h"

namespace capstan::backup {

// The slots that a source shard and a target shard have in common.
struct Overlap {
  ShardId source = 0;
  ShardId target = 0;
  SlotRange slots;
};
// In slot order.
std::vector<Overlap> overlaps(const SlotTable& source, const SlotTable& target);

// For a loader or a staged copy: positive, also as a signed number.
uint64_t random_identity();
// Runs `status` or `install` of CHANGEFEED STANDBY.
StandbyStatus standby_step(FeedClient& target, ShardId shard, const char* step);

class ShardLoader {
 public:
  // Makes the shard read-only, and fences off its previous loader. A standby that stays one keeps its cursors.
  ShardLoader(FeedClient& target, ShardId shard, const TargetState& current, TargetState::Role role, bool replace);

  // Queues the changes to these slots.
  void add(std::string_view changes, SlotRange slots);
  // Queues the removal of everything in these slots.
  void clear(SlotRange slots);
  size_t queued_bytes() const { return queued_.size(); }
  // Applies the queue, in several steps if it is large or has siblings. Stores the arguments with the last step.
  // A standby that is not loading shows all steps at once. Precondition: !is_staging().
  void commit(bool loading, int64_t source_time_ms = 0, const std::string& cursors = "");
  ShardId shard() const { return shard_; }
  SlotRange slots() const { return slots_; }
  const TargetState& state() const { return state_; }

  // --- a standby's staged copies
  // Drops the queue. Later changes belong to that copy; with 0 they are applied directly.
  void reset(uint64_t copy);
  // As reset(0), and goes on from the state that the shard has stored.
  void adopt(const TargetState& stored);
  bool is_staging() const { return copy_ != 0; }
  // As commit(), but stores the queue in the staged copy. `last` is the header of the last step.
  void stage(StagedBatch last, int64_t source_time_ms, const std::string& cursors);
  // The same between two cursors. The copy is then not resumable until the next stage().
  void stage_queue();

 private:
  void erase(const Erasure& erasure);
  std::vector<std::string> take_batches();
  void install_alone(const std::vector<std::string>& batches, const TargetState& next);
  void send_staged(const StagedBatch& batch, const TargetState& state, std::string_view changes);
  void send(const char* subcommand, TargetState state, std::vector<std::string> arguments, std::string_view changes);

  FeedClient& target_;
  const ShardId shard_;
  const SlotRange slots_;
  TargetState state_;  // of the visible data
  std::string queued_;
  uint64_t copy_ = 0;
};

// Returns a loader for each shard of the target, in slot order, so shard 0 is first. `attach` makes them. From then on
// the target's slot_table() holds, because a read-only shard does not hand slots over.
std::vector<ShardLoader> attach_loaders(FeedClient& target, const std::function<ShardLoader(ShardId)>& attach);

}  // namespace capstan::backup
