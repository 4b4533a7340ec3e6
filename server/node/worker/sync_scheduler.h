// Decides when a worker's journal is synced, and on which thread. One sync serves all shards of the worker, whether it
// leads or follows them. Belongs to the worker.
#pragma once

#include "lmdb-store/journal/journal.h"
#include "server/replication/raft/sync_demand.h"

namespace capstan {

class SyncScheduler {
 public:
  using Position = lmdb_store::Position;
  // How long a leader's entries wait for a sync that this worker makes as a follower.
  static constexpr consensus::Time kLeaderDelay = 2 * consensus::kMillisecond;
  // For so long after such a sync, another one is expected.
  static constexpr consensus::Time kFollowerMemory = 20 * consensus::kMillisecond;

  explicit SyncScheduler(lmdb_store::Journal& journal) : journal_(journal) {}

  // Syncs on this thread if the disk is quick and idle, and otherwise calls sync_soon(). `before`: what was written
  // before this loop iteration.
  Result<> sync_now_or_soon(Position before);
  // On the journal's thread.
  void sync_soon();
  // For the Raft groups, after the journal was written. It never blocks, so the node keeps answering if its disk hangs.
  void serve(const SyncDemand& demand, consensus::Time now);
  // When serve() has something to do. 0: at once; INT64_MAX: never.
  consensus::Time deadline(const SyncDemand& demand) const;

 private:
  bool lacks(Position position) const { return position > std::max(requested_, journal_.synced()); }

  lmdb_store::Journal& journal_;
  Position requested_ = 0;
  Position delayed_ = 0;  // the oldest entries that wait
  consensus::Time delayed_until_ = 0;
  consensus::Time follows_until_ = 0;
};

}  // namespace capstan
