// The objects of one shard that take part in running commands, wired to each other. CommandRunner and ShardTransaction
// drive them. Belongs to the shard's worker.
#pragma once

#include <string>

#include "server/shard/change_notices.h"
#include "server/shard/commands/cold_attempt.h"
#include "server/shard/commands/key_digests.h"
#include "server/shard/commands/read_accounting.h"
#include "server/shard/commands/shard_checks.h"

namespace capstan {

struct CommandParts {
  // `its_shard` outlives the parts. Construct them before the journal is replayed.
  CommandParts(ShardState& its_shard, lmdb_store::FileSystem& files, const std::string& directory)
      : shard(its_shard), feed(*shard.keyspace, files, directory) {
    evaluation.set_usage(catalog);
  }
  CommandParts(const CommandParts&) = delete;

  ShardState& shard;
  backup::ChangeFeed feed;
  RecordObservers observers{feed};
  KeyCatalog catalog{shard, observers};
  ChangeNotices notices{shard, observers};
  Evaluation evaluation{*shard.keyspace};
  LockGate lock_gate{shard, evaluation.locks()};
  RecordCommitter records{shard, evaluation, feed, lock_gate, observers};
  MissingRows missing_rows{shard};
  ColdAttempt cold{shard, evaluation, missing_rows};
  KeyDigests digests{shard, lock_gate, missing_rows, evaluation.numbers()};
  ReadAccounting reads{shard.stats, catalog};
  RememberedReplies replies{evaluation};
  MinReplicas min_replicas{shard};
  ShardChecks checks{{shard, records, feed, lock_gate, catalog, replies, min_replicas}};
  bool has_fetched_for_transfer = false;  // so the next step of a split or merge runs without asking again
};

}  // namespace capstan
