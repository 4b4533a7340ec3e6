// Replies that are computed but may not leave yet. A reply waits first for its log's completion (a sync, a Raft commit
// or a read index), then for W acknowledgements. Its keyspace notifications are published between the two, and
// last it waits until they have reached their subscribers. Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "server/execution/replies/task_replies.h"
#include "server/execution/timeouts.h"

namespace capstan {

class PendingReplies {
 public:
  PendingReplies(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues, TaskReplies& replies,
                 Timeouts& timeouts)
      : host_(host), shards_(shards), queues_(queues), replies_(replies), timeouts_(timeouts) {}

  // These take the completion and the events from the result, whose outcome is kHeld.
  void hold(Shard& shard, const RequestOrigin& origin, const BasicConsistency& consistency, std::string_view reply,
            CommandResult&& result);
  void hold(std::unique_ptr<Task> task, std::string_view reply, CommandResult&& result);
  // The same for background work, which has no reply.
  void hold_events(Shard& shard, CommandResult&& result);
  // Publishes the events of a complete command. The outcome becomes kHeld if its reply must wait for their delivery
  // or for earlier events; the caller then holds that reply before any other.
  void publish_at_once(ShardId shard, CommandResult& result);
  // The same for events that were found in the log. Returns true if the reply must wait.
  bool publish_again(std::span<const Event> events);
  // The client's queue for that shard waits until the replies that are now held for it have left.
  void hold_up_queue(const ClientShard& key);

  // Sends the replies whose outcome is known.
  void release();
  // Answers overdue replies with errors.
  void check_deadlines();

  // The client has a STRONG command on that shard that is evaluated but not complete.
  bool has_strong_command(const ClientShard& key) const;
  // One of those waits for a commit.
  bool awaits_commit(const ClientShard& key) const;
  // The place up to which the client's STRONG commands are complete; UINT64_MAX if all are.
  uint64_t last_answered_call(const ClientShard& key) const;
  void for_each_task(ShardId id, absl::FunctionRef<void(const Task&)> visit) const;
  bool awaits_sync() const;
  bool holds_any(ShardId id) const { return id < by_shard_.size() && by_shard_[id] && !by_shard_[id]->empty(); }
  bool empty() const;
  // Precondition: !holds_any(id).
  void forget_shard(ShardId id) {
    if (id < by_shard_.size()) by_shard_[id].reset();
  }
  void clear() { by_shard_.clear(); }

 private:
  struct Publications {
    std::shared_ptr<const bool> delivered;  // nullptr: there is nothing to wait for
    size_t bytes = 0;
    int64_t due_ms = 0;  // the reply waits no longer
  };
  struct Reply {
    RequestOrigin origin;
    BasicConsistency consistency;
    bool holds_up_queue = false;
    bool awaits_commit = false;
    Completion completion;
    QuorumRound round = 0;     // 0: not begun
    RequestDeadline deadline;  // taken over from the task, if there is one
    std::string bytes;
    ReplyWindow::Hold window_hold;
    ReplyWindow::PacedEntry paced_entry;
    std::unique_ptr<Task> task;  // nullptr: the command ran at once, without a task
    std::vector<Event> events;
    Publications publications;
    FollowingReplies following;

    bool only_events() const { return task == nullptr && origin.reply_to.client == 0; }
    TimedRequest timed(const Shard& shard) const { return {origin, consistency, deadline, shard.id(), task.get()}; }
  };
  // Each queue completes in order. There is one per condition, so that no reply waits behind a slower kind.
  struct QuorumQueue {
    Quorum write;
    Level level;
    std::deque<Reply> replies;
    std::optional<int64_t> acknowledged_ms = {};  // when a reply last met the quorum
  };
  struct StrongCommands {
    uint32_t all = 0;
    uint32_t for_commit = 0;
    uint64_t last_complete = 0;  // a place
  };
  struct ShardReplies {
    std::deque<Reply> for_read_index;
    std::deque<Reply> for_commit;
    std::deque<Reply> for_sync;
    std::list<QuorumQueue> for_quorum;
    std::deque<Reply> for_delivery;
    absl::flat_hash_map<uint64_t, StrongCommands> strong_commands;  // in the first two queues, by client
    size_t unpublished = 0;                                         // replies with events in for_commit

    bool empty() const {
      return for_read_index.empty() && for_commit.empty() && for_sync.empty() && for_quorum.empty() &&
             for_delivery.empty();
    }
  };

  void for_each_reply(ShardId id, absl::FunctionRef<void(Reply&)> visit) const;
  Reply& add(Shard& shard, const RequestOrigin& origin, const BasicConsistency& consistency, std::string_view bytes,
             CommandResult&& result);
  bool add_to_group(const TimedRequest& request, std::string_view bytes, const CommandResult& result);
  static std::vector<Reply> split_group(Reply&& first);
  std::deque<Reply>& quorum_queue(ShardReplies& replies, const Quorum& write, Level level);
  void release_completed(Shard& shard, std::deque<Reply>& queue);
  void end_strong_command(const Shard& shard, const Reply& reply);
  void release_acknowledged(Shard& shard, QuorumQueue& queue);
  bool is_overdue(const Shard& shard, const Reply& reply) const { return timeouts_.left_ms(reply.timed(shard)) < 0; }
  void expire_uncommitted(Shard& shard, std::deque<Reply>& queue);
  void expire_unacknowledged(Shard& shard, QuorumQueue& queue);
  static QuorumStatus quorum_status(Shard& shard, const Reply& reply);
  void finish_quorum(Shard& shard, Reply& reply, const QuorumTally& tally);
  Publications publish(std::span<const Event> events);
  void release_delivered(Shard& shard, std::deque<Reply>& queue);
  void release_queue(const Shard& shard, const Reply& reply);
  void send(Shard& shard, Reply& reply);
  void end_without_commit(Shard& shard, Reply& reply, ReplyFate fate);
  void give_up(Shard& shard, Reply& reply, std::string_view message);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  ClientQueues& queues_;
  TaskReplies& replies_;
  Timeouts& timeouts_;
  std::vector<std::unique_ptr<ShardReplies>> by_shard_;  // null until the shard holds its first reply
  Publications published_at_once_;                       // for the next reply that is held
};

}  // namespace capstan
