// The parts of an Evaluation that the operations on keys, strings, collections and databases share. Each member depends
// only on those above it. Commands do not use them directly.
#pragma once

#include "server/eval/key_writer.h"
#include "server/eval/random_draws.h"

namespace capstan {

struct EvaluationState {
  explicit EvaluationState(lmdb_store::Keyspace& applied) : keyspace(applied) {}
  EvaluationState(const EvaluationState&) = delete;

  lmdb_store::Keyspace& keyspace;
  WriteSet writes;
  ConflictResolver conflicts;
  RowReader rows{keyspace};
  RandomDraws random{writes};
  Dependencies dependencies{keyspace, writes};
  DatabaseNumbers numbers{keyspace, writes, dependencies};
  Notifier notifier{writes, conflicts, numbers};
  ChangedKeys changes{keyspace, writes, rows, dependencies, conflicts};
  KeyView view{keyspace, writes, rows, dependencies, conflicts, notifier, changes};
  KeyWriter writer{keyspace, writes, dependencies, notifier, changes, view};
};

}  // namespace capstan
