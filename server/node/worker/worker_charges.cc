#include "server/node/worker/worker_charges.h"

#include "base/shared_bytes.h"
#include "formats/json/text.h"
#include "lmdb-store/backend/lmdb_environment.h"
#include "server/client/client_set.h"
#include "server/client/tracking/client_tracking.h"
#include "server/commands/data/bitmaps/count_cache.h"
#include "server/execution/executor.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/scripting/lua_resolver.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/transactions/participant.h"

namespace capstan {
namespace {

void add_shard_charges(Shard& shard, MemoryCharges& charges) {
  charges[MemoryShare::kRows] += shard.keyspace().memory().allocated_bytes();
  charges.changed_row_bytes += shard.keyspace().memory().dirty_bytes();
  if (shard.stats().last_flush_failed) ++charges.failed_flushes;
  charges[MemoryShare::kFilter] += shard.keyspace().rows().filter().memory_bytes();
  charges[MemoryShare::kIndexes] += shard.table_memory_bytes() + shard.replica().index_memory_bytes();
  charges[MemoryShare::kLogs] += shard.replica().log_memory_bytes() + shard.feed_memory_bytes();
  if (shard.quorums() != nullptr) charges[MemoryShare::kLogs] += shard.quorums()->memory_bytes();
  charges[MemoryShare::kTasks] += shard.participant().table().memory_bytes();
}

// A large record is one buffer, which the log, the journal and the links share.
void add_node_charges(Node& node, MemoryCharges& charges) {
  charges[MemoryShare::kFlushes] += lmdb_store::LmdbEnvironment::retained_bytes_of_all();
  charges[MemoryShare::kTasks] += lmdb_store::RowFetcher::bytes_in_flight();
  charges[MemoryShare::kLogs] += SharedBytes::total_bytes();
  if (node.peers() != nullptr) charges[MemoryShare::kLinks] += node.peers()->links().memory_bytes();
}

uint64_t bytes_of_tasks(Worker& worker) {
  uint64_t bytes = worker.executor().memory_bytes() + worker.host().turn().paused_request_bytes();
  worker.executor().transactions().for_each_attempt(
      [&bytes](const TransactionAttempt& attempt) { bytes += attempt.memory_bytes(); });
  return bytes;
}

}  // namespace

MemoryCharges measure_charges(Worker& worker, uint64_t clients_bytes) {
  MemoryCharges charges;
  Executor& executor = worker.executor();
  for (const auto& shard : executor.shards().observe()) add_shard_charges(*shard, charges);
  if (worker.index() == 0) add_node_charges(worker.node(), charges);
  charges[MemoryShare::kLogs] += worker.journal().memory_bytes();
  charges[MemoryShare::kLinks] += worker.outbox().memory_bytes() + worker.host().mailbox().spare_bytes();
  charges[MemoryShare::kReceipts] += executor.receipts().memory_bytes();
  charges[MemoryShare::kScripts] += worker.host().turn().scripts().lua_bytes() + lua_resolver_bytes();
  charges[MemoryShare::kIndexes] += CountCache::of_this_thread().bytes();
  charges[MemoryShare::kJson] += json::cached_bytes();
  charges[MemoryShare::kHttp] += worker.clients().shares().http.buffers().all_bytes();
  charges[MemoryShare::kClients] += clients_bytes;
  charges[MemoryShare::kClients] += worker.pubsub().fan_out().memory_bytes();
  charges[MemoryShare::kTasks] += bytes_of_tasks(worker);
  charges[MemoryShare::kTracking] += worker.host().tracking().memory_bytes();
  return charges;
}

}  // namespace capstan
