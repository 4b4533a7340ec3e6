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
  // The argument is an encoded BranchReply or an error reply.
  using OnReply = absl::AnyInvocable<void(std::string_view)>;

  explicit BranchClient(const ExecutorHost& host) : host_(host) {}

  // `seen`: weak writes that the leader must have applied first. `on_reply` may be empty, and is only called by
  // deliver_next().
  void send(ShardId shard, BranchRequest request, Consistency consistency, OnReply on_reply,
            std::optional<Clock> seen = std::nullopt);
  void send(ShardId shard, TransferStep step, Consistency consistency, OnReply on_reply);
  // Takes the reply of a task of send(), by its ReplyAddress::place.
  void receive(uint64_t place, std::string_view reply);
  bool has_replies() const { return !replies_.empty(); }
  // Precondition: has_replies().
  void deliver_next();
  // No callback is called any more.
  void clear();

 private:
  void submit(ShardId shard, Task::Payload payload, Consistency consistency, OnReply on_reply,
              std::optional<Clock> seen);

  const ExecutorHost& host_;
  absl::flat_hash_map<uint64_t, OnReply> callbacks_;  // by the place of the reply
  std::deque<std::pair<OnReply, std::string>> replies_;
  uint64_t last_place_ = 0;
};

// STRONG with a timeout.
inline Consistency strong_within(int64_t timeout_ms) { return {{.timeout_ms = timeout_ms}}; }

}  // namespace capstan
