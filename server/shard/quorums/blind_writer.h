// Evaluates blind writes on a fallback node that reaches no home replica. The commands see only this writer's own
// earlier writes, so their records are concurrent with all data on the home replicas and merge with it.
// Belongs to the shard's worker.
#pragma once

#include <memory>
#include <span>
#include <string>

#include "lmdb-store/backend/memory_store.h"
#include "quorum/quorums/hint_messages.h"
#include "server/eval/evaluation.h"
#include "server/table/command.h"

namespace capstan {

class BlindWriter {
 public:
  // `clock` outlives the writer.
  BlindWriter(LogId log, HybridClock& clock);

  // The last record that was written; number 0 before the first.
  Dot last() const { return {log_, keyspace_->meta().applied()[log_]}; }
  uint64_t memory_bytes() const { return keyspace_->memory().used_bytes(); }

  // Starts a record. The caller runs commands on the result.
  Evaluation& begin(int64_t now_ms);
  // Applies the record and returns it; without an effect the run is empty. Returns nullopt and does nothing if the
  // record is larger than max_bytes.
  std::optional<RecordRun> commit(uint64_t max_bytes);

 private:
  const LogId log_;
  HybridClock& clock_;
  lmdb_store::MemoryStore store_;  // stays empty: the keyspace is never flushed
  std::unique_ptr<lmdb_store::Keyspace> keyspace_;
  PendingKeys pending_{*keyspace_};  // stays empty; with it, the evaluation writes for a replicated shard
  Evaluation evaluation_;
};

}  // namespace capstan
