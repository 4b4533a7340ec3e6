// Reads the source of a split or merge: the sizes of its keys, and the batches for the target. Both work on the applied
// state, and may throw lmdb_store::DamagedData. Belongs to the shard's worker.
#pragma once

#include "server/feed/change_feed.h"
#include "server/shard/resharding/transfer_messages.h"

namespace capstan {

// Fills in the reply to Step::kMeasure. Large collections are estimated from a sample of their elements.
void measure_some_keys(const TransferRequest& request, lmdb_store::Keyspace& keyspace, TransferReply& reply);

// Fills in the reply to Step::kRead.
void read_batch(const TransferRequest& request, lmdb_store::Keyspace& keyspace, backup::ChangeFeed& feed,
                int64_t now_ms, TransferReply& reply);

// What to fetch before a step, also for one that imports or erases keys.
lmdb_store::WantedRows plan_transfer_step(const TransferRequest& request, lmdb_store::Keyspace& keyspace,
                                          backup::ChangeFeed& feed);

// A place among the keys of all databases, as TransferRequest::position has it.
struct KeyPosition {
  Database database = 0;
  uint64_t scan = 0;  // of KeyScanner::scan()

  static KeyPosition of(uint64_t position) { return {static_cast<Database>(position >> 56), position << 8 >> 8}; }
  uint64_t encoded() const { return uint64_t{database} << 56 | scan; }
};

}  // namespace capstan
