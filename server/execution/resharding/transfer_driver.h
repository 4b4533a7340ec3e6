// Takes a split or merge through its phases, and removes retired shards (docs/internals/model.md, "Moving slots"). It
// runs where the layout is changed: at the leader of shard 0, or on a single node. All progress is in the layout and in
// the shards, so the next leader continues after a crash. Belongs to the worker of shard 0.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <vector>

#include "cluster/map/shard_layout.h"
#include "server/execution/resharding/slot_copier.h"

namespace capstan {

// The first slot of the upper part, such that both parts have about as many bytes. Of equally good slots it takes the
// one nearest to the middle. Preconditions: `bytes` is indexed by slot, and the range has at least two slots.
Slot halving_slot(SlotRange slots, const std::vector<uint64_t>& bytes);

class TransferDriver {
 public:
  struct Conditions {
    bool phase_completed = false;  // by every node
    bool replicas_move = false;    // of the source or the target
    int64_t round_trip_ms = 0;     // between the nodes
  };

  // `client` outlives the object.
  explicit TransferDriver(BranchClient& client) : client_(client), sender_(client, [this] { advance(); }) {}

  // Call it every few milliseconds with the latest layout. Returns the successor, if it is time for one. It is offered
  // again until it has become the latest.
  std::optional<cluster::ShardLayout> tick(const cluster::ShardLayout& layout, const Conditions& conditions);
  // Of the clients of all shards. The pace follows it.
  void set_load(uint64_t commands_per_second) { sender_.set_load(commands_per_second); }
  // This node no longer leads.
  void stop();
  // Whether tick() has work even though the layout has none.
  bool has_postponed_end() const { return postponed_end_.has_value(); }

 private:
  using Step = TransferRequest::Step;

  // Starts again with every phase.
  struct PhaseProgress {
    std::optional<uint64_t> position = 0;  // of measuring or erasing; nullopt: done
    std::set<ShardId> ended;
    bool gives_up = false;  // the attempt has taken too long
    bool cancelled = false;
  };

  const cluster::SlotTransfer& transfer() const { return *layout_.transfer; }
  void follow(const cluster::ShardLayout& layout);
  bool is_overdue() const;
  void advance();
  void measure();
  void cancel_attempt();
  bool take_turn_to_erase();
  bool clean_up(ShardId shard, bool erases);
  void repeat_postponed_end();
  void count_subscribers();
  bool end_phase(cluster::ShardLayout& next);

  BranchClient& client_;
  StepSender sender_;
  cluster::ShardLayout layout_;
  Conditions conditions_;
  std::optional<SlotCopier> copier_;  // while there is a transfer
  PhaseProgress progress_;
  std::vector<uint64_t> bytes_;  // by slot
  int64_t closed_since_ms_ = 0;  // of this attempt
  int64_t next_attempt_ms_ = 0;  // or of the next erasure, if a replica lags
  int64_t erase_window_end_ms_ = 0;
  unsigned erased_slices_ = 0;  // in that window
  int64_t counted_ms_ = 0;
  std::set<ShardId> unread_;                      // retired shards without subscribers
  std::optional<TransferRequest> postponed_end_;  // for the source of a cancelled split, whose disk was full
  int64_t end_repeated_ms_ = 0;
};

}  // namespace capstan
