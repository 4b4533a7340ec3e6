#include "server/execution/conversion.h"

#include <utility>

#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {

void convert_to_transaction(std::unique_ptr<Task> task, const ExecutorHost& host, ClientQueues& queues,
                            PendingReplies& pending) {
  const ClientShard key(*task);
  make_spanning(*task, host.sink);
  ++task->spanning.edit().conversions;
  if (task->parked_since_ms == 0) task->parked_since_ms = host.turn.monotonic_now_ms();
  task->elapsed_ns = 0;
  queues.put_back(std::move(task), host.turn.monotonic_now_ms());
  if (!is_mutant(TransactionMutant::kConvertedRequestsOvertake)) pending.hold_up_queue(key);
  queues.retry_soon(key);
}

}  // namespace capstan
