#include "server/execution/blocking/blocking_queue.h"

#include <utility>

#include "base/check.h"
#include "server/execution/forwarding/forwarding.h"
#include "server/shard/bulk/bulk_applier.h"
#include "server/shard/commands/key_digests.h"

namespace capstan {

void BlockingQueue::block(std::unique_ptr<Task> task, const CommandResult& result) {
  replies_.turns().release(*task);
  if (task->remote && !host_.peers.connected(task->remote->node)) return;
  // A read-only leader may have inherited a push, which wakes nobody when it commits.
  Shard& shard = shards_[task->shard];
  if (shard.replica().exists() && !shard.replica().can_propose() && result.saw_unsettled)
    return replies_.fail(std::move(task), "TRYAGAIN an earlier write to the key has not committed yet");
  if (!task->has_blocked())
    task->blocking.edit().since_ms = host_.turn.monotonic_now_ms() - task->blocking->probe_waited_ms.value_or(0);
  if (task->client_departed) return end(std::move(task), Unblock::kAbandoned);
  if (const Unblock how = task->blocking->unblock; how != Unblock::kNo) return end(std::move(task), how);
  task->freshness.read_ticket = {};
  fail_abandoned_requests(*task);
  if (task->remote) {
    encode_blocked(*task, host_.peers.to_peer(task->remote->node));
  } else {
    host_.sink.task_blocked(*task);
  }
  blocked_.add(std::move(task), shard.database_map(Level::kStrong), host_.turn.monotonic_now_ms());
  shard.add_observer(blocked_);
}

// A client sends a new serial only when it has given up the earlier ones. Those must not take an element.
void BlockingQueue::fail_abandoned_requests(const Task& task) {
  const std::optional<RequestId>& id = task.consistency.id;
  if (!id || id->serial == 0) return;
  for (std::unique_ptr<Task>& older : blocked_.take_requests(task.shard, id->client, id->serial - 1)) {
    const std::string error = older_serial_error(older->consistency.id->serial, id->serial);
    replies_.fail(std::move(older), error);
  }
}

// A client that lost its connection may have sent the request again. The copies get the remembered reply.
void BlockingQueue::rerun_copies(const Task& ended) {
  const std::optional<RequestId>& id = ended.consistency.id;
  if (!id) return;
  put_back(blocked_.take_requests(ended.shard, id->client, id->serial));
  queues_.wake();
}

// A probe only wakes its cross-shard command, which pops the element later. The waiters behind the probe are deferred
// until a lock is released, so that they do not take that element first.
void BlockingQueue::serve(const BlockedTasks::Key& key) {
  BlockedTasks::Turn turn;
  bool woke_probe = false;
  while (Task* const task = blocked_.next(key, turn)) {
    Shard& shard = shards_[task->shard];
    if (!shard.serves(Level::kStrong)) return leave(shard.id());
    // XREADGROUP ends with an error when its stream is gone.
    const bool emptied =
        key.kind != ElementKind::kEntry &&
        shard.digests().visible(KeyRef(key.database, key.name), Level::kStrong, host_.turn.now_ms()) == 0;
    if (emptied) return;
    const bool competes = (task->spec->flags & kWrite) != 0;
    if (competes && woke_probe) {
      blocked_.defer(key);
      shard.lock_gate().expect_later_retry(host_.turn.now_ms());
      continue;
    }
    if (key.kind == ElementKind::kEntry && !has_room_for_reply(*task)) {
      const ClientShard queue(*task);
      queues_.put_back(blocked_.take(turn), host_.turn.monotonic_now_ms());
      queues_.retry_soon(queue);
      continue;
    }
    Awaited& state = task->awaited();
    state.woken_by = key.name;
    reply_.clear();
    CommandResult result = runner_.run(*task, shard, reply_);
    state.woken_by.reset();  // the task may outlive `key`
    if (result.outcome == TaskOutcome::kWait) defer_behind_lock(key, shard);
    if (result.outcome == TaskOutcome::kBlock) blocked_.schedule_claim(*task, key, host_.turn.monotonic_now_ms());
    if (result.outcome == TaskOutcome::kBlock || result.outcome == TaskOutcome::kWait) {
      replies_.turns().release(*task);
      continue;
    }
    std::unique_ptr<Task> served = blocked_.take(turn);
    woke_probe |= competes && served->blocking->probe_waited_ms && !reply_.view().starts_with('-');
    rerun_copies(*served);
    reply(std::move(served), std::move(result));
  }
}

// Every reader of a stream gets its own copy of a new entry. A reader that has to wait for memory becomes an ordinary
// queued task, and reads later from where it had begun to wait.
bool BlockingQueue::has_room_for_reply(Task& task) {
  return replies_.window().admits(task) && replies_.turns().admits(task);
}

// A bulk write has already taken effect, so the clients that it wakes come before any later write to the key.
void BlockingQueue::defer_behind_lock(const BlockedTasks::Key& key, Shard& shard) {
  blocked_.defer(key);
  const KeyRef stored(shard.database_map(Level::kStrong).stored(key.database), key.name);
  if (shard.bulk_applier().makes_progress() && shard.lock_gate().bulk_write_blocks(stored, true))
    blocked_.keep_lock(key, shard.records().evaluation().locks().hold_back_writes(stored));
}

void BlockingQueue::time_out() {
  blocked_.wake_claimers(host_.turn.monotonic_now_ms());
  serve();
  while (std::unique_ptr<Task> task = blocked_.take_overdue(host_.turn.monotonic_now_ms()))
    end(std::move(task), Unblock::kNo);
}

// `how` is kNo for a timeout. If the leader has changed, the task then looks for an element once more.
void BlockingQueue::end(std::unique_ptr<Task> task, Unblock how) {
  Shard& shard = shards_[task->shard];
  task->blocking.edit().unblock = how;
  if (!shard.serves(Level::kStrong)) return queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
  if (how == Unblock::kNo) task->blocking.edit().unblock = Unblock::kAsTimeout;
  reply_.clear();
  CommandResult result = runner_.end_unblocked(*task, shard, reply_);
  host_.account(*task, {.spec = task->spec, .args = task->words()}, task->elapsed_ns, reply_.view());
  if (task->remembers_unblock()) rerun_copies(*task);
  task->blocking.edit().unblock = how;
  reply(std::move(task), std::move(result));
}

void BlockingQueue::reply(std::unique_ptr<Task> task, CommandResult&& result) {
  if (result.outcome == TaskOutcome::kHeld) return pending_.hold(std::move(task), reply_.view(), std::move(result));
  CHECK(result.outcome == TaskOutcome::kDone);
  replies_.complete(std::move(task), reply_.view());
}

void BlockingQueue::unblock(const ClientShard& key, Unblock how) {
  if (std::unique_ptr<Task> task = blocked_.take_of_client(key)) return end(std::move(task), how);
  // It may be waiting for the next leader. Its client sends no command after it.
  Task* const last = queues_.back(key);
  if (last != nullptr && last->has_blocked()) unblock_queued(last, how);
}

void BlockingQueue::unblock_call(unsigned node, uint64_t call, Unblock how) {
  if (std::unique_ptr<Task> task = blocked_.take_of_call(node, call)) return end(std::move(task), how);
  // It may be waiting while this node hands over. If it is on its way back, the caller ends it.
  unblock_queued(queues_.find_if([&](const Task& task) {
    return task.remote && task.remote->node == node && task.reply_to.place == call;
  }),
                 how);
}

void BlockingQueue::unblock_queued(Task* task, Unblock how) {
  if (task == nullptr) return;
  task->blocking.edit().unblock = how;
  queues_.retry_soon(ClientShard(*task));
}

void BlockingQueue::leave(ShardId shard) {
  put_back(blocked_.take_if([shard](const Task& task) { return task.shard == shard; }));
}

// That node answers its clients itself.
void BlockingQueue::on_peer_lost(unsigned node) {
  blocked_.take_if([node](const Task& task) { return task.remote && task.remote->node == node; });
}

void BlockingQueue::put_back(std::vector<std::unique_ptr<Task>> tasks) {
  for (std::unique_ptr<Task>& task : tasks) queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
}

}  // namespace capstan
