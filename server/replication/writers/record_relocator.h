// Copies the records that a writer's log pins in the journal to the journal's end, so that the segments in between can
// be released: the journal is shared with other shards, which may write for days while this one has no majority.
//
// A copy is written a few pieces per turn, so that neither memory nor the turn grows with the backlog. Recovery ignores
// it unless it is complete (writer_journal.h). Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <optional>

#include "lmdb-store/journal/journal.h"
#include "server/replication/writers/record_logs.h"

namespace capstan {

class RecordRelocator {
 public:
  // pinned_bytes: how much journal a log may pin beyond twice the backlogs of the worker's shards.
  RecordRelocator(ShardId shard, lmdb_store::Journal& journal, RecordLogs& logs, uint64_t pinned_bytes)
      : shard_(shard), journal_(journal), logs_(logs), pinned_bytes_(pinned_bytes) {}

  // Begins a copy if a log pins too much. Call it a few times per second.
  void start_if_due(const Clock& settled);
  // Continues the copy, if there is one. Call it once per turn.
  void step();
  // Copies a whole log before it returns, even an empty one. False: the journal has no room.
  bool copy_now(LogId id);
  // The originals are needed from here on until the copy is durable; UINT64_MAX: none.
  lmdb_store::Position pinned_position() const { return originals_; }

 private:
  void begin(LogId id, uint64_t first, lmdb_store::Position originals);
  // The size of the entry; 0: the journal has no room.
  uint64_t write_piece();

  const ShardId shard_;
  lmdb_store::Journal& journal_;
  RecordLogs& logs_;
  const uint64_t pinned_bytes_;
  std::optional<RecordLog> copy_;
  uint64_t last_seen_ = 0;  // the end of the log at the previous step
  lmdb_store::Position originals_ = UINT64_MAX;
  lmdb_store::Position copy_end_ = 0;
  uint64_t retained_ = 0;  // this shard's part of Journal::retained()
};

}  // namespace capstan
