// Restores a shard from its store and the journals. A single node applies the journaled records in batches; a replica
// collects its Raft log and its writer logs for the group member. Exists from Shard::open() to Shard::start().
#pragma once

#include <optional>
#include <string_view>

#include "server/shard/flush_scheduler.h"

namespace capstan {

struct RecoveredGroup {
  StoredGroup stored;
  consensus::Recovered raft;
  WriterRecovery writers;
  lmdb_store::Position first_unapplied = 0;  // no unapplied Raft entry lies below it in the journals
};

class ShardRecovery {
 public:
  // The references outlive the object.
  ShardRecovery(ShardState& shard, FlushScheduler& flushes, backup::ChangeFeed& feed)
      : shard_(shard), flushes_(flushes), feed_(feed), replay_flush_bytes_(shard.keyspace->memory().dirty_limit()) {}

  // Reads the identities from the store. `window_bytes` of each writer log stay in memory.
  Result<> load(uint64_t window_bytes, bool adopts_single_node = false);
  // nullopt: the store has no replica of a Raft group.
  const std::optional<StoredGroup>& stored_group() const { return stored_group_; }
  // Takes the shard's journal entries, in order.
  Result<> replay(uint8_t entry_type, uint64_t position, std::string_view payload);

  // Applies the records that wait for their rows to be read together. Call it after the last entry.
  Result<> apply_batch();

  // --- after the last entry, with the new journal in place
  // Precondition: stored_group().
  Result<RecoveredGroup> finish_group();
  // The log continues as `fresh_log` if it is new or may have lost its tail.
  Result<> finish_single_node(bool tail_cut, std::string_view boot, LogId fresh_log);

 private:
  Result<> check_kind_of_data() const;
  void report_progress(uint64_t bytes);
  void fetch_batch();
  Result<> apply_record(uint64_t position);

  ShardState& shard_;
  FlushScheduler& flushes_;
  backup::ChangeFeed& feed_;
  uint64_t replay_flush_bytes_;                          // dirty rows from which replay() flushes
  Record record_;                                        // scratch
  std::vector<std::pair<uint64_t, std::string>> batch_;  // positions and records
  uint64_t batch_bytes_ = 0;
  lmdb_store::WantedRows batch_rows_;
  bool batch_needs_more_ = false;  // than batch_rows_
  uint64_t replayed_bytes_ = 0;
  bool takes_single_node_data_ = false;
  // All three or none.
  std::optional<StoredGroup> stored_group_;
  std::optional<RaftRecovery> raft_;
  std::optional<WriterRecovery> writers_;
};

}  // namespace capstan
