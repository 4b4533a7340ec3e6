#include "server/node/worker/worker_charges.h"

#include "lmdb-store/backend/lmdb_environment.h"
#include "server/client/tracking/client_tracking.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

void add_shard_charges(Shard& shard, MemoryCharges& charges) {
  charges[MemoryShare::kRows] += shard.keyspace().memory().used_bytes();
  charges[MemoryShare::kFilter] += shard.keyspace().rows().filter().memory_bytes();
  charges[MemoryShare::kLogs] += shard.replica().log_memory_bytes();
}

void add_node_charges(Node& node, MemoryCharges& charges) {
  charges[MemoryShare::kFlushes] += lmdb_store::LmdbEnvironment::retained_bytes_of_all();
  if (node.peers() != nullptr) charges[MemoryShare::kLinks] += node.peers()->backlog_bytes();
}

}  // namespace

MemoryCharges measure_charges(Worker& worker, uint64_t clients_bytes) {
  MemoryCharges charges;
  Executor& executor = worker.executor();
  for (const auto& shard : executor.shards().observe()) add_shard_charges(*shard, charges);
  if (worker.index() == 0) add_node_charges(worker.node(), charges);
  charges[MemoryShare::kReceipts] += executor.receipts().memory_bytes();
  charges[MemoryShare::kScripts] += worker.host().turn().scripts().lua_bytes();
  charges[MemoryShare::kHttp] += worker.clients().shares().http.buffers().all_bytes();
  charges[MemoryShare::kClients] += clients_bytes;
  charges[MemoryShare::kClients] += worker.pubsub().fan_out().memory_bytes();
  charges[MemoryShare::kTasks] += executor.memory_bytes();
  charges[MemoryShare::kTracking] += worker.host().tracking().memory_bytes();
  return charges;
}

}  // namespace capstan
