// Runs commands on the shards of one worker, whether they come from its own connections, another worker or another
// node. A command that can finish at once does so without a Task. A follower may evaluate a STRONG read itself
// (FollowerReads). Any other command takes this path:
//
//   Admission ─┬─ run ───→ TaskRunner ─┬─ done ────→ TaskReplies
//       ↑      ├─ forward → Forwarder  ├─ held ────→ PendingReplies
//       │      └─ wait ─┐              ├─ blocked ─→ BlockingQueue
//       │               │              ├─ spans ───→ TransactionManager
//       └─ ClientQueues ←──────────────┴─ needs rows, memory or another loop iteration
#pragma once

#include <memory>

#include "lmdb-store/keyspace/prefetcher.h"
#include "server/execution/admission.h"
#include "server/execution/batch.h"
#include "server/execution/blocking/blocking_queue.h"
#include "server/execution/departed_clients.h"
#include "server/execution/forwarding/lost_calls.h"
#include "server/execution/forwarding/shutdown_barrier.h"
#include "server/execution/parked_writes.h"
#include "server/execution/reads/follower_reads.h"
#include "server/execution/reads/read_grants.h"
#include "server/execution/request_grouper.h"
#include "server/execution/timer.h"
#include "server/shard/lock_gate.h"

namespace capstan {

class TransactionManager;
class TransferDriver;
class TransferReporter;

class Executor {
 public:
  // `seed` differs at every start.
  Executor(const ExecutorHost& host, uint64_t seed);
  Executor(const Executor&) = delete;
  ~Executor();

  void add_shard(std::unique_ptr<Shard> shard);
  // After ShardSet::stop_accepting(): fails the shard's blocked tasks. Returns true once no task or reply needs it.
  bool drain(ShardId id);
  // Precondition: drain().
  std::unique_ptr<Shard> remove_shard(ShardId id);
  ShardSet& shards() { return shards_; }
  const ShardSet& shards() const { return shards_; }
  // Returns nullptr if this worker has no such shard.
  Shard* shard(ShardId id) { return shards_.find(id); }
  const Figures& figures() const { return host_.turn.figures(); }
  TimerQueue& timers() { return timers_; }
  Timeouts& timeouts() { return timeouts_; }
  SessionTracker& sessions() { return sessions_; }
  FollowerReads& follower_reads() { return follower_reads_; }
  TransactionManager& transactions() { return *transactions_; }
  ReplyWindow& reply_window() { return replies_.window(); }
  DepartedClients& departed_clients() { return departed_; }
  ReplyTurns& reply_turns() { return replies_.turns(); }
  const ReceiptWriter& receipts() const { return receipts_; }
  // Keyspace notifications of these classes (event.h) are published; 0: none.
  void want_events(uint32_t classes);
  // At shutdown, when no thread uses the executor any more.
  void clear();

  // The requests that arrive while the result exists may form groups.
  RequestGrouper::Scope allow_groups() { return {grouper_, host_.turn.settings().cluster.has_value()}; }
  RequestGrouper::Scope suspend_groups() { return {grouper_, false}; }

  // --- commands without a task
  bool runs_at_once(Shard& shard, const CommandSpec& spec, const BasicConsistency& consistency, uint64_t client) const {
    if (queues_.contains({client, shard.id()}) ||
        ((spec.flags & kWrite) != 0 && parked_.holds(shard, consistency.level)))
      return false;
    if (!replies_.is_open() || gate_.guards(shard.id()) || timeouts_.has_failures(client)) return false;
    if (spec.is(kSpansKeyspace) && shard.lock_gate().active()) [[unlikely]]
      return false;
    return shard.clustered() ? admission_.admits_at_once(shard, consistency, spec, client)
                             : !consistency.write.is_set();
  }
  // Precondition: runs_at_once(). After kHeld, take the reply back and hold() it. After any other outcome but kDone,
  // nothing was replied: make a task and proceed() with it.
  CommandResult run(Shard& shard, Call& call, const BasicConsistency& consistency, uint64_t client) {
    serve_blocked();
    if (grouper_.is_allowed()) grouper_.take_request(shard, client, is_groupable(*call.spec, call.args, consistency));
    shard.notices().set_caller(client, consistency.level);
    call.client = client;
    CommandResult result = runner_.run(shard, call, consistency);
    if (consistency.level != Level::kStrong) SessionTracker::ran_here(shard, client, result);
    return result;
  }
  void hold(Shard& shard, const RequestOrigin& origin, const BasicConsistency& consistency, std::string_view reply,
            CommandResult&& result) {
    pending_.hold(shard, origin, consistency, reply, std::move(result));
  }
  // Whether a STRONG read may wait for a read index, and then run on this follower, without a task.
  bool offers_follower_read(Shard& shard, const CommandSpec& spec, const BasicConsistency& consistency,
                            uint64_t client) {
    return follower_reads_.offers(shard, spec, consistency) && !queues_.contains({client, shard.id()}) &&
           replies_.is_open();
  }
  // Forwards a command if it continues the group of the previous one. Otherwise it returns false.
  bool forward_in_group(const RequestOrigin& origin, ShardId shard, const BasicConsistency& consistency,
                        const CommandSpec& spec, std::span<const std::string_view> words) {
    return grouper_.is_forwarded() && is_groupable(spec, words, consistency) &&
           forwarder_.send_in_group(origin, shard, consistency, spec, words);
  }
  // A command from another worker.
  void run_forwarded(const ForwardedCommand& command, std::span<const std::string_view> arguments);

  // --- tasks
  // The reply may be delivered before this returns.
  void submit(std::unique_ptr<Task> task);
  // Runs a LOCAL read on that node's replica, or fails it. A single node ignores the name.
  void submit_to(std::string_view node, std::unique_ptr<Task> task);
  // The two halves of submit(), for callers that handle kDone themselves.
  CommandResult try_now(Task& task, resp::OutputBuffer& out);
  void proceed(std::unique_ptr<Task> task, CommandResult&& result, std::string_view reply);
  // The client's tasks that wait for a leader or a replica fail now, unless they have a longer timeout.
  void stop_waiting_for_replicas(uint64_t client, int64_t timeout_ms);
  // Large replies wait for the request at this place, so it gets its turn now, here or at the node that runs it.
  void grant_turn(const ClientShard& key, uint64_t place);
  // A local client's requests wait from the one call to the other, also at other nodes. See PausedClients.
  void pause_client(uint64_t client);
  void resume_client(uint64_t client);
  // Ends a wait that ReplySink::holds_back_for_memory() has begun.
  void retry_soon(const ClientShard& key) { queues_.retry_soon(key); }

  // --- blocking commands
  // These end the command of a local client, or another node's call, unless it has been served.
  void unblock(uint64_t client, ShardId shard, Unblock how);
  void unblock_call(unsigned node, uint64_t call, Unblock how) { blocking_.unblock_call(node, call, how); }
  // When the next one times out, or a timer, transaction or transfer is due, on the monotonic clock; INT64_MAX: never.
  int64_t next_timeout_ms() const;

  // --- other nodes
  // Submits a task that decode_call() made.
  void on_call(unsigned node, std::unique_ptr<Task> task);
  void on_answer(unsigned node, const Answer& answer) { forwarder_.on_answer(node, answer); }
  // The messages of call_batches.h. kInvalid: malformed.
  Result<> on_calls(unsigned node, std::span<const std::string_view> message);
  Result<> on_answers(unsigned node, std::span<const std::string_view> message);
  void on_leads(unsigned node, ShardId shard, consensus::Term term);
  // A message about quorums, writer logs, state transfers, repair or flow control. kInvalid: malformed.
  Result<> on_replica_message(unsigned node, ShardId shard, std::span<const std::string_view> words);
  // Precedes the messages of a new link, while on_peer_connected() may follow them.
  void on_new_link(unsigned node) {
    forwarder_.on_new_link(node);
    lost_calls_.on_link_lost(node, queues_);
  }
  void on_peer_connected(unsigned node);
  void on_peer_lost(unsigned node);
  // See ShardSet.
  Result<> adopt_map(cluster::MapSnapshot map, consensus::PeerId disk) {
    queues_.wake();
    return shards_.adopt_map(std::move(map), disk);
  }
  std::optional<cluster::NodeProgress> follow_map() {
    return shards_.follow_map([this](ShardId id) { return pending_.holds_any(id); });
  }

  // --- splits and merges
  // Routes by the layout from now on. Opening and closing its shards is up to the caller, who then tells every worker
  // of the node, behind this one's commands, by worker_adopted().
  void adopt_layout(cluster::LayoutSnapshot layout);
  void worker_adopted(uint64_t revision, unsigned workers);
  const SlotGate& gate() const { return gate_; }
  // Call it after journal_advanced(). Returns this worker's report if it has changed.
  std::optional<cluster::TransferReport> follow_transfer() {
    if (!follows_transfer_) [[likely]]
      return std::nullopt;
    return report_on_transfer();
  }
  // Only that of shard 0's worker is used.
  TransferDriver& transfer_driver() { return *transfer_driver_; }

  // --- the loop
  // Before the journal is written: runs the timers that are due and the tasks that are ready. Returns can_go_on().
  bool run_ready();
  bool can_go_on() const;
  bool replies_await_sync() const { return pending_.awaits_sync(); }
  // After the journal was written and perhaps synced.
  void journal_advanced();
  // Last: slices of background work. Returns true if there is more to do soon.
  bool turn(int64_t now_ms);
  // About ten times a second, in a cluster.
  void check_deadlines();
  // Answers the queued tasks of this node's clients with the error.
  void fail_waiting_tasks(std::string_view error);
  // After ShardSet::retire_groups(), in every iteration: whether this node leads nothing and owes no answer, or has
  // waited long enough.
  bool finish_handover();

  // Some shard has no memory for writes: they wait, and reads go on.
  bool writes_parked() const {
    return std::ranges::any_of(shards_.observe(), [](const auto& shard) { return shard->overloaded(); });
  }
  size_t waiting_tasks() const { return queues_.tasks(); }
  // Of other nodes' calls, and of the large replies that are held or in transit.
  uint64_t memory_bytes() const { return call_bytes_ + replies_.window().bytes(); }

 private:
  static bool releases_locks(const Task& task) {
    const BranchRequest* const request = task.branch_request();
    return request != nullptr && request->kind == BranchRequest::Kind::kCommit && !request->keeps_locks;
  }
  // Blocked clients take their elements before the next command runs, in records of their own.
  void serve_blocked() {
    if (!blocked_.any_ready()) [[likely]]
      return;
    grouper_.end();
    blocking_.serve();
  }
  void forward(std::unique_ptr<Task> task, unsigned node);
  TaskOutcome refuse_as_late(Task& task, resp::OutputBuffer& out);
  CommandResult attempt(Task& task, resp::OutputBuffer& out);
  std::optional<TaskOutcome> screen(Task& task, resp::OutputBuffer& out);
  TaskOutcome delay(Task& task, Shard& shard, bool forwards, resp::OutputBuffer& out);
  TaskOutcome wait_or_fail(Task& task, resp::OutputBuffer& out, std::string_view error);
  Result<> on_quorum_message(unsigned node, ShardId shard, std::span<const std::string_view> words);
  std::optional<TaskOutcome> pass_gate(Task& task, resp::OutputBuffer& out);
  std::optional<TaskOutcome> read_at_follower(Task& task, Shard& shard, resp::OutputBuffer& out);
  Result<> on_read_index_message(unsigned node, Shard& shard, std::span<const std::string_view> words);
  void wake_follower_reads();
  void reroute(std::unique_ptr<Task> task);
  std::optional<cluster::TransferReport> report_on_transfer();
  std::optional<TaskOutcome> admit(Task& task, Shard& shard, resp::OutputBuffer& out);
  bool fits_in_memory(const Task& task);
  std::optional<TaskOutcome> await_credit(Task& task, resp::OutputBuffer& out);
  TaskOutcome await_lock(Task& task, std::unique_ptr<LockOwner> reservations, resp::OutputBuffer& out);
  bool lets_waiters_pass(Task& task, Shard& shard);
  void retry_locked_out();
  bool lacks_earlier_writes(const Task& task) const;
  void span(std::unique_ptr<Task> task);
  TaskOutcome throttle(Task& task, resp::OutputBuffer& out);
  void refuse_for_closed_shard(std::unique_ptr<Task> task);
  void enqueue(std::unique_ptr<Task> task, TaskOutcome why);
  void wait(const ClientShard& key, TaskOutcome why);
  void prefetch(Task& task);
  void run_queue(const ClientShard& key);

  const ExecutorHost host_;
  uint64_t call_bytes_ = 0;  // outlives the tasks
  TimerQueue timers_;
  ShardSet shards_;
  SlotGate gate_;
  RequestGrouper grouper_;
  ClientQueues queues_;
  Timeouts timeouts_{host_, shards_, queues_};
  BlockedTasks blocked_;
  TaskReplies replies_;
  PendingReplies pending_;
  SessionTracker sessions_;
  Forwarder forwarder_;
  ShutdownBarrier shutdown_barrier_{host_, shards_, forwarder_};
  Admission admission_;
  FollowerReads follower_reads_;
  ReadGrants read_grants_;
  ReceiptWriter receipts_{host_, pending_, replies_};
  TaskRunner runner_;
  BlockingQueue blocking_;
  DepartedClients departed_{shards_, grouper_, queues_, timeouts_, replies_, forwarder_, admission_, blocking_};
  const std::unique_ptr<TransactionManager> transactions_;
  LostCalls lost_calls_{host_, shards_, timeouts_, pending_, blocked_, receipts_, *transactions_};
  const std::unique_ptr<TransferReporter> transfer_reporter_;
  const std::unique_ptr<TransferDriver> transfer_driver_;
  bool follows_transfer_ = false;
  int64_t next_report_ms_ = 0;
  uint64_t seen_follower_changes_ = 0;
  ParkedWrites parked_{shards_};
  lmdb_store::Prefetcher prefetcher_;
  resp::OutputBuffer scratch_;
};

}  // namespace capstan
