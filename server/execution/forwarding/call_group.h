// Forwarded calls without a Task. The requests of a group (request_grouper.h) that follow its first call share one
// CallGroup. The leader gets ordinary calls, each with its own id and ticket.
//
// A group handles only the ordinary case, in which each call gets its reply in turn. On any other event the Forwarder
// splits the group into tasks. Belongs to the worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "server/execution/timeouts.h"

namespace capstan {

class CallGroup {
 public:
  // Makes an empty group for the requests that follow a task, which was sent to that node as the call `id`.
  CallGroup(const Task& first, uint64_t id, unsigned node);

  ShardId shard() const { return shard_; }
  unsigned node() const { return node_; }
  ClientShard client() const { return {origin_.reply_to.client, shard_}; }
  bool empty() const { return size_ == 0; }
  // The unanswered calls have the ids from first_id() to before end_id().
  uint64_t first_id() const { return first_id_; }
  uint64_t end_id() const { return first_id_ + size_; }

  // Whether the request is the connection's next one, has the same options, and finds room.
  bool takes(const RequestOrigin& origin, ShardId shard, const BasicConsistency& consistency) const;
  // Returns the ticket for the request. Its call has the id end_id() - 1.
  CallTicket add(const CommandSpec& spec, std::span<const std::string_view> words);

  // These three are about the first unanswered call.
  const ReplyAddress& reply_to() const { return origin_.reply_to; }
  TimedRequest timed() const { return {origin_, consistency_, deadline_, shard_, nullptr}; }
  void drop_first();
  // Empties the group. Calls f(id, task) with the task that each call would have had without the group.
  void split(absl::FunctionRef<void(uint64_t, std::unique_ptr<Task>)> f);

 private:
  void advance();

  // These have the place, the id and the ticket's number of the first unanswered call.
  RequestOrigin origin_;
  uint64_t first_id_;
  CallTicket ticket_;

  ShardId shard_;
  unsigned node_;
  BasicConsistency consistency_;
  RequestDeadline deadline_;
  uint32_t size_ = 0;
  std::string commands_;  // for each call: varint command number, bytes (u32 length, argument)*
  size_t answered_bytes_ = 0;
};

}  // namespace capstan
