// Records a client's unanswered calls and the clocks of its answered ones, to apply rules 3 and 4 of request_order.h.
// With SESSION, a command also sees all that this node's clients have seen. Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <optional>
#include <vector>

#include "server/execution/replies/pending_replies.h"
#include "server/execution/request_order.h"
#include "server/execution/task_keys.h"

namespace capstan {

enum class LocalReadMutant : uint8_t { kNone, kIgnoresCommits, kNeverWaits, kWaitsWhenCutOff };
enum class BacklogMutant : uint8_t { kNone, kAwaitsWholeNode, kIgnoresKeys, kIgnoresClient, kProposesBacklog };

class SessionTracker {
 public:
  SessionTracker(const ExecutorHost& host, const ShardSet& shards, const PendingReplies& pending)
      : host_(host), shards_(shards), pending_(pending) {}

  // Whether the local replica has what a command of a local client must follow. `flags`: of the command.
  bool may_run_here(Shard& shard, uint64_t client, const BasicConsistency& consistency, uint32_t flags) const {
    const bool writes = (flags & kWrite) != 0;
    if (consistency.level == Level::kStrong ? !replica_has_forwarded_ : !is_ordered(consistency.level, writes))
      return true;
    return has_applied_earlier_commands(shard, client, consistency, writes);
  }
  // Whether the replica has not applied a STRONG write that the client has made or seen.
  bool lacks_commit(Shard& shard, uint64_t client) const {
    return find({client, shard.id()}).raft_index > shard.replica().applied_index();
  }
  // Whether such a write is about to be applied, so that even a LOCAL read should wait for it.
  bool expects_commit(Shard& shard, uint64_t client) const;
  // Whether the client has an unanswered request of one of these kinds, which come from must_follow().
  bool has_unanswered(const ClientShard& key, unsigned kinds) const;
  // For a STRONG read at a follower.
  bool has_applied_answered_commands(Shard& shard, uint64_t client) const;
  // Whether the replica has applied the records that a session has seen. If not, it finds out whether they are lost.
  static bool has_caught_up(Shard& shard, const Clock& seen);
  // Sets task.freshness.seen for SESSION. Returns false while earlier commands of the client are unanswered.
  bool fix_session(Task& task) const;
  // Sets task.freshness.seen to what another node must have applied. Returns false if that is not known yet.
  bool prepare_forwarding(Task& task, unsigned node) const;
  // Covers the unsettled weak writes that a STRONG task must see; nullopt if there are none. With SESSION, it covers
  // seen_by_clients() too.
  std::optional<Clock> unsettled_writes(const Task& task) const;
  // The same for all shards of this worker.
  ShardClocks unsettled_writes(uint64_t client, bool session, const TaskKeys& keys) const;
  // All that this node's clients can have seen of the shard.
  Clock seen_by_clients(Shard& shard) const;

  // Sets task.ticket.follows_calls.
  void call_sent(Task& task, unsigned node, uint64_t id);
  void call_ended(const Task& task) {
    if (!task.is_internal()) count_call(task, -1);
  }
  // The node that got the client's last call, unless all calls are answered.
  std::optional<unsigned> called_node(const ClientShard& key) const { return find(key).called_node; }
  // Whether a write of the task's client to its shard was sent after that call.
  bool has_later_write(const Task& task, uint64_t id) const {
    return !task.is_internal() && find(ClientShard(task)).last_write_call > id;
  }
  // `shown`: the records that the reply of that node may show.
  void call_answered(const Task& task, unsigned node, const Clock& shown);
  // The same for the calls of a CallGroup, which are STRONG and have no task.
  void grouped_call_sent(const ClientShard& key, uint64_t id, bool writes);
  void grouped_call_answered(const ClientShard& key, const Clock& shown);
  // A transaction of the client has read or written the shard at that record of log R.
  void transaction_ended(const ClientShard& key, const Dot& position, bool may_have_swapped = false);
  void wrote_blindly(const Task& task, const Dot& dot);
  // A command of the client has ended on this node's replica.
  static void ran_here(Shard& shard, uint64_t client, const CommandResult& result) {
    if (result.record != nullptr && !result.record->dot.log.agreed())
      shard.control().own_writes().add(hash_of_client(client), result.record->dot.number);
  }

  void forget_shard(ShardId shard);
  void client_closed(uint64_t client);
  // Forgets the closed clients whose commands have all ended.
  void forget_closed(const ClientQueues& queues);

 private:
  // Of the commands that ran on other nodes.
  struct Client {
    int strong_calls = 0;  // these three count the unanswered ones
    int weak_reads = 0;
    int weak_writes = 0;
    std::optional<unsigned> called_node;
    uint64_t chain = 0;  // the call with which the weak writes began; 0: no call may follow them
    unsigned chain_node = 0;
    uint64_t last_write_call = 0;
    uint64_t raft_index = 0;    // that its STRONG replies have shown
    int64_t raft_index_ms = 0;  // the time of its last STRONG reply
    Clock unsettled;            // its weak writes
    Clock last_write;
    std::optional<unsigned> last_writer;  // the node that took it; nullopt: this one, as a blind write

    bool has_calls() const { return strong_calls + weak_reads + weak_writes > 0; }
  };

  // A client is one more key in the index of this node's writes.
  static uint64_t hash_of_client(uint64_t client) { return mix64(client, 1); }
  static std::optional<Dot> needed_own_write(Shard& shard, uint64_t client, absl::FunctionRef<TaskKeys()> get_keys);
  std::optional<Clock> unsettled_writes(const ClientShard& key, bool session,
                                        absl::FunctionRef<TaskKeys()> get_keys) const;
  const Client& find(const ClientShard& key) const;
  bool has_applied_earlier_commands(Shard& shard, uint64_t client, const BasicConsistency& consistency,
                                    bool writes) const;
  Clock predecessors(const Client& client, LogId raft_log) const;
  Clock seen_elsewhere(ShardId shard) const;
  void note_strong_answer(Client& client, ShardId shard, const Clock& shown);
  Client& count_call(const Task& task, int change);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  const PendingReplies& pending_;
  absl::flat_hash_map<ClientShard, Client> clients_;
  absl::flat_hash_map<ShardId, Clock> seen_elsewhere_;
  std::vector<ClientShard> closed_;
  // A local replica has passed a weak command on during a state transfer. Until then STRONG needs no check here.
  bool replica_has_forwarded_ = false;
};

}  // namespace capstan
