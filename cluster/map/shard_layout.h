// Which shards exist, which slots each of them owns, and the split or merge that is running (docs/internals/model.md,
// "Moving slots"). It is part of the cluster map; a single node stores it in a file of its own. A plain value.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"
#include "cluster/map/slot_table.h"

namespace capstan::cluster {

enum class TransferPhase : uint8_t {
  kPlanning,    // a split looks for its slot, and the new shard is placed
  kCopying,     // the target imports the slots from the source's change feed
  kDraining,    // nodes hold back new commands on the slots, and finish the others
  kSettling,    // no command runs on the slots; weak writes settle, the source releases and the target acquires
  kAcquired,    // nodes route the slots to the target
  kErasing,     // the source deletes its keys
  kCancelling,  // the target deletes its copy
};

// Moves a range of slots from one shard to another.
struct SlotTransfer {
  uint64_t id = 0;  // the layout's revision when it began
  ShardId source = 0;
  ShardId target = 0;
  bool merges = false;       // else the target is a new shard
  SlotRange slots = {0, 0};  // empty until a split has found its slot
  TransferPhase phase = TransferPhase::kPlanning;
  uint64_t phase_revision = 0;  // the layout's revision when the phase began
  uint64_t attempt = 0;         // counts the phases kDraining

  bool closes_slots() const { return phase == TransferPhase::kDraining || phase == TransferPhase::kSettling; }
  bool involves(ShardId shard) const { return shard == source || shard == target; }
  bool operator==(const SlotTransfer&) const = default;
};

// What a node, or one of its workers, has done for the running transfer.
struct TransferReport {
  uint64_t phase_revision = 0;  // of the phase that it has completed; 0: none
  uint8_t shards = 0;           // how many of the source and the target are open
  // In the moving slots of its replicas; only for display.
  uint64_t source_keys = 0;
  uint64_t target_keys = 0;

  // The phase that the whole node has completed; 0: none.
  uint64_t completed() const { return shards == 2 ? phase_revision : 0; }
  // Combines the reports of a node's workers.
  void merge(const TransferReport& other);
  void encode(Encoder& out) const;
  static TransferReport decode(Decoder& in);
  bool operator==(const TransferReport&) const = default;
};

struct ShardLayout {
  struct Entry {
    // Empty while the shard is the target of a split, and once it is retired. A merged shard is retired until no
    // reader needs its change feed.
    SlotRange slots = {0, 0};
    Slot ring_slot = 0;     // its first slot when a split created it
    uint64_t acquired = 0;  // the last transfer to it. A replica serves only once it has applied that acquisition.
    bool operator==(const Entry&) const = default;
  };

  uint32_t initial_shards = 1;                            // the directive `shards`
  uint64_t revision = 0;                                  // rises with every change
  SlotTable::Epoch table_epoch = SlotTable::kFirstEpoch;  // rises when slots change their owner
  ShardId next_id = 1;                                    // ids are not reused
  std::map<ShardId, Entry> shards = {{0, {SlotRange()}}};
  std::optional<SlotTransfer> transfer;

  static ShardLayout even(uint32_t shards);

  // No split or merge was ever begun. Releases without transfers know only such layouts.
  bool is_initial() const { return revision == 0; }
  bool is_retired(ShardId id) const;
  bool was_deleted(ShardId id) const { return id < next_id && !shards.contains(id); }
  // Where the shard lies on the consistent-hash ring. Precondition: it exists.
  uint64_t ring_place(ShardId id) const;
  // Never fails for a layout that even(), decode() or the functions below have made.
  Result<SlotTable> slot_table() const;

  // --- an operator's changes. Errors give the reason, and change nothing.
  // The slots from `at` on go to a new shard. Without it, the transfer halves the shard's bytes.
  Result<> begin_split(ShardId shard, std::optional<Slot> at);
  // `second` goes into `first`, unless it is shard 0.
  Result<> begin_merge(ShardId first, ShardId second);
  Result<> cancel_transfer();

  // --- the steps of a transfer. Precondition: there is one.
  // Ends kPlanning. `at` is the first slot that moves.
  void begin_copying(Slot at);
  // Entering kAcquired gives the slots to the target.
  void enter(TransferPhase phase);
  void end_transfer();
  // Precondition: is_retired(id).
  void remove_retired(ShardId id);

  void encode(Encoder& out) const;
  static ShardLayout decode(Decoder& in);
  bool operator==(const ShardLayout&) const = default;
};

using LayoutSnapshot = std::shared_ptr<const ShardLayout>;

}  // namespace capstan::cluster
