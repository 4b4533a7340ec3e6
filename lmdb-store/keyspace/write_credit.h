// Decides whether a shard may take another write (docs/internals/architecture.md, "Back-pressure"). Writes use the
// credit up, and flushes refill it. It does no I/O. Belongs to the shard's worker.
//
// The load is the share of the credit that is used. Background work stops at 3/4, and clients or replication alone at
// 1. An eighth beyond that is open to whichever of the two has lately had less than its share. Erasure is
// background work, but stops at 1/4 during a merge, which frees no credit until it ends.
#pragma once

#include <algorithm>
#include <cstdint>

#include "lmdb-store/keyspace/cache_budget.h"
#include "lmdb-store/keyspace/flusher.h"

namespace capstan::lmdb_store {

enum class Flow : uint8_t {
  kClients,      // writes that are evaluated here
  kReplication,  // records of other nodes
  kBackground,   // state transfers, splits and merges of shards
  kErasure,      // deleting the keys that a split has moved away
};

class WriteCredit {
 public:
  // Besides twice the dirty limit.
  struct DiskLimits {
    uint64_t unflushed_bytes = UINT64_MAX;
    uint64_t dirty_rows = UINT64_MAX;
    bool flushes_fail = false;
  };
  // A round of flush jobs releases the journal only at its end, and a merge also the memory. Most of what may be
  // written meanwhile is granted at once, so that a burst does not wait. The rest follows as the round advances, so
  // that writes that would fill it slow down instead of stopping.
  struct Round {
    uint64_t entry_bytes = UINT64_MAX;  // of Raft entries, which a start holds in memory
    uint64_t merge_bytes = 0;           // of dirty rows; 0 for a flush in place
    uint64_t merge_rows = UINT64_MAX;   // their number
  };

  WriteCredit(const RowCache& rows, const CacheBudget& memory, const Flusher& flusher)
      : rows_(rows), memory_(memory), flusher_(flusher) {}

  bool allows(Flow flow) const;
  // As allows(Flow::kClients), but it never waits for a commit, which depends on other nodes.
  bool allows_weak_writes() const;
  // The flush should hurry.
  bool is_low() const { return std::max(load(), entry_load()) > 0.625; }
  // As of the last update(): it was low within ten seconds.
  bool was_low() const { return now_ms_ < low_until_ms_; }
  // Writes have waited for flushes again and again, for five seconds.
  bool is_bottleneck() const { return now_ms_ - closed_at_ms_ < kPauseMs && closed_at_ms_ - closed_since_ms_ >= 5000; }

  // --- the replica's side
  // After a record is applied. If it is a Raft entry, the caller gives its size and its number of keys.
  void note_applied(Flow flow, uint64_t entry_bytes, uint64_t entry_keys = 0);
  // A leader's entries count from their proposal on. STRONG writes wait while they fill the log's room.
  void note_proposed(uint64_t bytes, uint64_t keys) {
    proposed_.bytes += bytes;
    proposed_.keys += keys;
  }
  uint64_t proposed_keys() const { return proposed_.keys; }
  void set_log_room(uint64_t bytes) { log_room_ = bytes; }
  void drop_proposals() { proposed_ = {}; }
  // The replica serves only once it has applied what it holds, so replication then stops only at the memory's limit.
  void set_recovering(bool recovering) { is_recovering_ = recovering; }

  // --- the flush's side
  void set_limits(const DiskLimits& limits) { limits_ = limits; }
  // A job cannot end within a collection, and frees its memory only at its end. So while a large one runs, the last
  // part of the memory is granted as it advances. Otherwise its progress counts as 1.
  void set_job_progress(double progress) { job_progress_ = progress; }
  void begin_round(const Round& round);
  void end_round() { begin_round({}); }
  // Once per loop iteration. Returns true if a flow may go on that could not at the last call.
  bool update(double round_progress, int64_t now_ms);
  // The share of the round's whole grant that is used.
  double round_used() const;
  // Large writes have used it up seconds ago, and the round's end is not near.
  bool is_round_exhausted() const { return round_used() >= 1 && now_ms_ - open_at_ms_ >= 3000 && progress_ < 0.9; }

 private:
  static constexpr double kReserve = 0.125;
  static constexpr int64_t kPauseMs = 2000;
  static constexpr int64_t kLongAgoMs = INT64_MIN / 2;

  struct Unapplied {
    uint64_t bytes = 0;
    uint64_t keys = 0;
  };

  double load(const Unapplied& more) const;
  double load() const { return load(Unapplied()); }
  double memory_load() const;
  double entry_load() const;
  double withheld_load() const;
  bool has_room(Flow flow, const Unapplied& more) const;

  const RowCache& rows_;
  const CacheBudget& memory_;
  const Flusher& flusher_;
  DiskLimits limits_;
  Round round_;
  double granted_ = 1;  // share of the round's grant
  double progress_ = 0;
  double job_progress_ = 1;
  uint64_t entry_bytes_ = 0;  // in this round
  Flow entry_flow_ = Flow::kClients;
  Unapplied proposed_;
  uint64_t log_room_ = UINT64_MAX;
  double seen_load_ = 0;
  double clients_lead_ = kReserve;  // over replication, in units of load
  bool is_recovering_ = false;
  unsigned open_flows_ = ~0U;  // a bit for each
  int64_t now_ms_ = 0;
  int64_t open_at_ms_ = 0;
  int64_t closed_at_ms_ = kLongAgoMs;
  int64_t closed_since_ms_ = kLongAgoMs;
  int64_t low_until_ms_ = kLongAgoMs;
};

}  // namespace capstan::lmdb_store
