// Makes the receipts for the calls that this node runs as a leader. The receipt of a call without a record is kept
// until the connection's next record can carry it. Belongs to the worker.
//
// Logging all large replies without an effect would make reads as expensive as writes. A record carries those whose
// values its request may change, because they cannot be read again, and the others within a ReadReplyBudget.
#pragma once

#include <absl/container/inlined_vector.h>

#include "server/execution/executor_host.h"
#include "server/execution/read_reply_budget.h"
#include "server/execution/receipts.h"

namespace capstan {

class Shard;

// A call runs only in the term for which it was sent. Its node may have repeated it at a later leader.
bool is_for_other_term(const Task& task, const Shard& shard);

class ReceiptWriter {
 public:
  explicit ReceiptWriter(const ExecutorHost& host) : host_(host) {}

  // Returns the receipts for the record of a task that has just been evaluated, or nothing if it needs no record. They
  // are valid until the next call.
  std::string_view for_record(const Task& task, std::string_view reply, Evaluation& evaluation);
  // Appends those for the decision of a transaction with locks.
  void for_decision(const Task& task, const Remembered& result, const TransactionId& id, std::vector<ShardId> shards,
                    std::string& out);
  // Call it for every reply to a call with a ticket, in the connection's order. `has_record`: one was proposed.
  void note_reply(const Task& task, std::string_view reply, bool has_record);
  // Call it now and then.
  void forget_idle_callers();
  size_t memory_bytes() const;

 private:
  class WrittenKeys;

  struct LargeReply {
    absl::InlinedVector<uint64_t, 2> keys = {};  // hashes
    std::string receipt = {};
    uint64_t number = 0;
    uint64_t position = 0;  // kept_bytes_ before it
    bool is_logged = false;
  };

  // The oldest are dropped, because the leader does not know which answers have arrived.
  struct Unlogged {
    std::string older;
    std::string newer;
    std::vector<LargeReply> large;
    consensus::Term term = 0;
    int64_t keep_until_ms = 0;
  };

  void append_unlogged(const Task& task, WrittenKeys& written, std::string& out);
  void append_run(const Task& task, WrittenKeys& written, const Receipt& whole, Encoder& out);
  bool should_log(WrittenKeys& written, std::span<const uint64_t> read_keys, size_t bytes);
  void keep_large(const Task& task, std::string_view reply, Unlogged& unlogged);
  void forget_logged(const Task& task);

  const ExecutorHost& host_;
  absl::flat_hash_map<ClientShard, Unlogged> unlogged_;
  std::string encoded_;
  uint64_t kept_bytes_ = 0;  // of all large replies so far
  ReadReplyBudget budget_;
};

}  // namespace capstan
