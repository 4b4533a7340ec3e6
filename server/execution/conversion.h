// A request that has started in one shard may turn out to need a transaction with locks, as a script does that reaches
// a key of another shard. It is then converted.
#pragma once

#include "server/execution/pending_replies.h"

namespace capstan {

// Returns the task to its client's queue as a transaction. It starts once the client's earlier requests for the shard
// are answered, like a request that is known to span shards (EffectOrder): the shard's log does not order its effects
// on other shards. Precondition: the task has had no effect.
void convert_to_transaction(std::unique_ptr<Task> task, const ExecutorHost& host, ClientQueues& queues,
                            PendingReplies& pending);

}  // namespace capstan
