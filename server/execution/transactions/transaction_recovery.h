// Ends the transactions that their coordinator has left behind. A participant that has heard nothing for a while asks
// the home shard, and a home shard repeats the commit of a decision that is still stored. Belongs to the worker.
#pragma once

#include <functional>

#include "server/execution/timeouts.h"
#include "server/execution/transactions/branch_client.h"
#include "server/shard/transactions/branch_table.h"

namespace capstan {

class TransactionRecovery {
 public:
  // Whether this worker is coordinating the transaction.
  using IsRunning = std::function<bool(const TransactionId&)>;

  // The references outlive the object.
  TransactionRecovery(const ExecutorHost& host, const ShardSet& shards, const Timeouts& timeouts, BranchClient& client,
                      IsRunning is_running)
      : host_(host), shards_(shards), timeouts_(timeouts), client_(client), is_running_(std::move(is_running)) {}

  // Call it several times a second. `now_ms` is monotonic.
  void check(int64_t now_ms);

 private:
  // Returns nullptr unless this node serves the shard at STRONG.
  BranchTable* table_of(ShardId shard) const;
  void drop_abandoned_homes(ShardId shard, BranchTable& table, int64_t heard_before_ms);
  void ask_home(ShardId shard, const TransactionId& id, bool prepared);
  void on_status(ShardId shard, const TransactionId& id, const BranchReply& reply);
  void repeat_commit(const TransactionId& id, const DecisionRow& row);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  const Timeouts& timeouts_;
  BranchClient& client_;
  const IsRunning is_running_;
};

}  // namespace capstan
