// The data that the parts of a shard share. Shard owns it and fills it in as the shard starts.
#pragma once

#include <algorithm>
#include <memory>

#include "base/hlc.h"
#include "cluster/map/slot_table.h"
#include "lmdb-store/journal/journal.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "server/replication/group_member.h"
#include "server/shard/file_planner.h"
#include "server/stats/figures.h"

namespace capstan {

// Rows that are considered for eviction at a time.
inline constexpr size_t kEvictionSlice = 2'000;

struct ShardStats {
  Figures figures;  // shard_figures() completes them for a report

  uint64_t good_replicas = 0;             // other ones; counted only with min-replicas-to-write
  uint64_t min_replicas_unconfirmed = 0;  // 0 or 1
  uint64_t commands = 0;                  // evaluated here, also those of transactions and scripts
  uint64_t spanning_commands = 0;         // of them, in requests that span shards
  uint64_t records = 0;
  int64_t last_flush_ms = 0;  // wall clock of the last flush that ended well; 0: none since the start
  bool last_flush_failed = false;
  // Of the data file (store_maintenance.h).
  uint64_t file_bytes = 0;
  uint64_t reusable_bytes = 0;  // in its free pages

  uint64_t used_bytes() const { return file_bytes - std::min(file_bytes, reusable_bytes); }
};

struct ShardState {
  ShardId id = 0;
  bool clustered = false;
  std::unique_ptr<lmdb_store::Store> store;
  std::unique_ptr<lmdb_store::Keyspace> keyspace;
  lmdb_store::Journal* journal = nullptr;  // nullptr during recovery
  HybridClock clock;
  LogId log;                            // of STRONG records
  std::unique_ptr<GroupMember> member;  // nullptr on a single node, and while this node has no replica
  ShardStats stats;
  SlotRange slots;           // that this node routes to the shard. Users' keys in other slots are hidden.
  SlotRange active_slots;    // those of them that are not being handed over, where background work may change keys
  bool in_transfer = false;  // as the source or the target, so it may have hidden keys
  std::optional<lmdb_store::Position> kept_position = {};  // of a PreviousFile
  Rewrite rewrite = Rewrite::kNone;                        // of the data file; only StoreMaintenance sets it
  bool flush_soon = false;                                 // any part may ask FlushScheduler for a flush

  lmdb_store::Position releasable_position() const {
    return kept_position.value_or(keyspace->meta().flushed_position());
  }
  void release_journal() const { journal->release(id, releasable_position()); }
  // Of the applied state. `database` is the stored number.
  uint64_t shown_keys(Database database) const {
    return in_transfer ? keyspace->slots().keys(database, slots.first, slots.end) : keyspace->slots().keys(database);
  }
  // The disk as of the worker's last measurement, with the free pages of this shard's file alone.
  lmdb_store::DiskSpace file_space() const {
    lmdb_store::DiskSpace space = journal->space();
    space.reusable_bytes = stats.reusable_bytes;
    return space;
  }
  // Commands that add data are refused.
  bool lacks_space() const { return journal->space().in_reserve || (member && member->majority_lacks_space()); }
  bool shows(std::string_view key) const { return slots.size() == kSlots || slots.contains(slot_of(key)); }
  bool may_change(std::string_view key) const {
    return active_slots.size() == kSlots || active_slots.contains(slot_of(key));
  }
};

}  // namespace capstan
