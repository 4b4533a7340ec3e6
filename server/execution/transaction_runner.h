// One attempt to run the shard commands of an EXEC as a single record, if no watched key has changed.
#pragma once

#include <optional>

#include "server/execution/executor_host.h"
#include "server/shard/commands/shard_transaction.h"
#include "server/shard/shard.h"

namespace capstan {

// For STRONG ID, of a command or a transaction.
RequestIdentity request_identity(const Task& task);
// Sets how the transaction has ended.
void take_result(Transaction& transaction, const Remembered& result);

class TransactionRunner {
 public:
  // Precondition: the task's payload is a transaction, and `out` is empty.
  TransactionRunner(const ExecutorHost& host, Task& task, Shard& shard, resp::OutputBuffer& out)
      : host_(host),
        task_(task),
        transaction_(*task.as<Transaction>()),
        shard_(shard),
        shard_transaction_(shard.transaction(task.level())),
        out_(out),
        writer_(task.reply_writer(out)) {}

  // After kDone or kHeld, the replies are in `out` and the transaction says how it ended. After any other outcome,
  // nothing was done.
  CommandResult run();

 private:
  std::optional<bool> watched_keys_unchanged();
  std::optional<Outcome> obstacle();
  Result<Outcome> attempt(uint32_t flags, absl::FunctionRef<void()> evaluate);
  void run_checked(uint32_t flags, absl::FunctionRef<void()> evaluate);
  void account(const Call& call, int64_t elapsed_ns, size_t reply_start);
  void run_commands();
  bool may_restart_with_locks();
  void undo_function_calls();
  void discard_replies();
  CommandResult fail(const std::string& error);

  const ExecutorHost& host_;
  Task& task_;
  Transaction& transaction_;
  Shard& shard_;
  ShardTransaction shard_transaction_;
  resp::OutputBuffer& out_;
  resp::Writer writer_;
  bool is_large_ = false;  // run_commands() has stopped, because the transaction should work in slices
};

}  // namespace capstan
