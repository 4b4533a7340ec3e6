// Sends requests to participants, or the steps of a split or merge, and hands their replies to callbacks. A request
// travels as a Task, so it finds its shard's worker and leader, waits and times out like a command. Belongs to the
// worker. Unlike with ShardCalls, a reply from this worker skips the mailbox, so several rounds fit one loop iteration.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <memory>
#include <string>

#include "server/execution/executor_host.h"

namespace capstan {

class BranchClient {
 public:
  using OnReply = std::move_only_function<void(BranchReply)>;
  using OnBytes = std::move_only_function<void(std::string_view)>;

  explicit BranchClient(const ExecutorHost& host) : host_(host) {}

  // `seen`: weak writes that the leader must have applied first. `on_reply` may be empty, and is only called by
  // deliver_next().
  void send(ShardId shard, BranchRequest request, Consistency consistency, OnReply on_reply,
            std::optional<Clock> seen = std::nullopt);
  // For a TransferStep. `on_reply` gets its encoded reply, or an error reply.
  void submit(ShardId shard, Task::Payload payload, Consistency consistency, OnBytes on_reply,
              std::optional<Clock> seen = std::nullopt);
  // Takes the reply of such a task, by its ReplyAddress::place.
  void receive(uint64_t place, std::string_view reply);
  bool has_replies() const { return !replies_.empty(); }
  // Precondition: has_replies().
  void deliver_next();
  // No callback is called any more.
  void clear();

 private:
  const ExecutorHost& host_;
  absl::flat_hash_map<uint64_t, OnBytes> callbacks_;  // by the place of the reply
  std::deque<std::pair<OnBytes, std::string>> replies_;
  uint64_t last_place_ = 0;
};

// STRONG with a timeout.
inline Consistency strong_within(int64_t timeout_ms) { return {{.timeout_ms = timeout_ms}}; }

}  // namespace capstan
