// Divides a node's memory among its uses (docs/reference/storage.md, "Memory"). Work slows down or takes turns when its
// share is full. A single request may exceed a share, and rows then give way (client/row_room.h).
#pragma once

#include <cstdint>

namespace capstan {

struct Settings;

// In bytes, for all workers and shards of the node together.
struct MemoryPlan {
  // Applied Raft entries, unapplied ones, and the writers' records have equal parts of `logs`.
  static constexpr uint64_t kLogParts = 3;

  uint64_t program = 0;   // code, stacks and fixed buffers
  uint64_t rows = 0;      // cache-memory, or twice dirty-memory if that is more
  uint64_t filter = 0;    // of the stored keys
  uint64_t flushes = 0;   // the pages of LMDB's write transactions
  uint64_t logs = 0;      // 0 on a single node
  uint64_t links = 0;     // messages that wait to be sent to other nodes and workers
  uint64_t receipts = 0;  // 0 on a single node
  uint64_t scripts = 0;
  uint64_t http = 0;
  uint64_t clients = 0;  // requests and replies

  // What all the charges of the ledger together may take. The program is not charged.
  uint64_t chargeable = 0;

  uint64_t total() const {
    return program + rows + filter + flushes + logs + links + receipts + scripts + http + clients;
  }
};

// While settings.cache_memory is 0, `rows` is its automatic value. An unknown machine_memory counts as plenty.
MemoryPlan plan_memory(const Settings& settings);

// The limit for the names that CLIENT TRACKING remembers. Few nodes use any, so it is taken from the rows only then.
uint64_t tracking_memory(const Settings& settings);
// The limit for the caches of JSON documents, which are likewise taken from the rows while they are in use.
uint64_t json_memory(const Settings& settings);

}  // namespace capstan
