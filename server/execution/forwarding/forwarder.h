// Sends tasks to the node that can run them, and takes the answers (forwarding.h). A STRONG task goes to the leader; a
// weak one goes to the nearest home replica if this node has no usable replica. A task is forwarded over one hop only.
// A write that may have been accepted is sent again only with a ticket (LostCalls). Belongs to the worker.
//
// A client's weak writes go to one replica without waiting for each other, as a *chain*. A replica that has refused one
// refuses the rest, so that they can be sent again in their order.

#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <map>
#include <memory>
#include <optional>

#include "server/execution/forwarding/call_group.h"
#include "server/execution/forwarding/forwarding.h"
#include "server/execution/session_tracker.h"

namespace capstan {

enum class ForwarderMutant : uint8_t {
  kNone,
  kIgnoresChains,
  kRepeatsOvertakenReads,
  kKeepsGroups,
};

class Forwarder {
 public:
  // `seed` differs at every start, so that no answer to an earlier process matches a call of this one.
  Forwarder(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues, TaskReplies& replies,
            SessionTracker& sessions, Timeouts& timeouts, uint64_t seed)
      : host_(host),
        shards_(shards),
        queues_(queues),
        replies_(replies),
        sessions_(sessions),
        timeouts_(timeouts),
        incarnation_(mix64(seed, host.turn.worker())),
        last_call_(seed >> (64 - kCallNumberBits + 1)) {}

  // Where to send a task after kForward; nullopt: no node can take it yet. Another node's task goes back to that node.
  std::optional<unsigned> destination(Task& task) const;
  std::optional<unsigned> nearest_replica(ShardId shard) const;
  void send(std::unique_ptr<Task> task, unsigned node);
  // Sends a request without a task, behind the previous call. Returns false if it does not continue that call's group.
  // Precondition: both are groupable, and the worker has done nothing else since that call.
  bool send_in_group(const RequestOrigin& origin, ShardId shard, const BasicConsistency& consistency,
                     const CommandSpec& spec, std::span<const std::string_view> words);
  // Gives every call a task.
  void split_groups();

  // Returns another node's task to that node.
  void refuse(const Task& task);
  // Whether an earlier call of the chain may have been refused. Precondition: the task is remote.
  bool has_broken_chain(const Task& task) const;

  void on_answer(unsigned node, const Answer& answer);
  // Takes the term and the index of kAnsweredMessage. kInvalid: malformed.
  Result<> on_answered(ShardId shard, std::span<const std::string_view> words);
  // Call it before any message of the new link.
  void on_new_link(unsigned node);
  void on_peer_lost(unsigned node);
  // Weak commands go to other replicas until the next link.
  void on_peer_stopping(unsigned node) { stopping_.insert(node); }
  // The node has announced that it serves the shard as its leader, or that it has stopped.
  void on_announcement(unsigned node, ShardId shard, bool serves);
  // `after_silence`: the previous leader has not been heard for a while. Unless it has stepped down, its calls are
  // lost.
  void on_new_leader(ShardId shard, bool after_silence);
  void check_deadlines();

  // Ends the client's blocking command on another node. Returns false if it has none there.
  bool unblock(const ClientShard& key, Unblock how);
  void client_departed(uint64_t client);
  // No call is unanswered, other than those that wait for elements.
  bool idle() const;
  bool has_calls(ShardId shard) const;
  bool has_call_at(unsigned node, ShardId shard) const;
  // Whether there is such a call that does not wait for elements. Precondition: no group was sent since split_groups().
  bool has_call(absl::FunctionRef<bool(const Task&)> matches) const;

 private:
  struct SentTask {
    std::unique_ptr<Task> task;
    unsigned node;
    int64_t lost_at_ms = INT64_MAX;  // from then on the node counts as lost, even before the task's deadline
    bool blocked = false;            // it waits there for elements
    bool handed_over = false;        // that node no longer leads, but will report the outcome
  };

  struct Answered {
    consensus::Term term = 0;
    consensus::Index index = 0;
  };

  using Calls = absl::flat_hash_map<uint64_t, SentTask>;
  using Groups = std::map<uint64_t, CallGroup>;  // by the id of the call that each began with

  uint64_t call_id(uint64_t number) const { return uint64_t{host_.turn.worker()} << kCallNumberBits | number; }
  bool can_lead_group(const SentTask& sent) const;
  Groups::iterator find_group(uint64_t id);
  bool take_grouped_answer(unsigned node, const Answer& answer);
  void split_groups(absl::FunctionRef<bool(const CallGroup&)> matches);
  Groups::iterator split_group(Groups::iterator group);
  std::unique_ptr<Task> take_call(Calls::iterator sent);
  void issue_ticket(Task& task, const Shard& shard);
  void skip_answered(Task& task) const;
  bool is_overdue(const SentTask& sent) const;
  void encode(uint64_t id, Task& task, MessageBuffer& out);
  bool has_stepped_down(unsigned node, ShardId shard) const;
  void on_blocked(const Answer& answer, unsigned node);
  void send_unblock(unsigned node, uint64_t id, Unblock how);
  void lose_calls(absl::FunctionRef<bool(const SentTask&)> lost);
  void lose_call(Calls::iterator sent);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  ClientQueues& queues_;
  TaskReplies& replies_;
  SessionTracker& sessions_;
  Timeouts& timeouts_;
  Calls calls_;
  Groups groups_;  // none is empty
  absl::flat_hash_map<ClientShard, uint64_t> blocked_calls_;
  absl::flat_hash_set<unsigned> stopping_;
  absl::flat_hash_set<std::pair<unsigned, ShardId>> stepped_down_;
  absl::flat_hash_map<unsigned, int64_t>
      silent_;  // nodes that have refused or not answered, and until when that counts
  absl::flat_hash_map<std::tuple<unsigned, unsigned, ShardId>, uint64_t> last_refused_;  // by node, worker and shard
  absl::flat_hash_map<ShardId, Answered> answered_;
  const uint64_t incarnation_;
  uint64_t last_ticket_ = 0;
  uint64_t last_call_;
};

}  // namespace capstan
