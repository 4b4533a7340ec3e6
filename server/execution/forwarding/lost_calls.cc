#include "server/execution/forwarding/lost_calls.h"

#include "base/mutant.h"
#include "server/execution/forwarding/forwarding.h"
#include "server/execution/transaction_runner.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"

namespace capstan {

// A leader that can propose has committed an entry of its term, so the earlier terms are final. A client that has gone
// has probably sent its command again.
std::optional<TaskOutcome> LostCalls::resolve(Task& task, resp::OutputBuffer& out) {
  const Shard& shard = shards_[task.shard];
  const ReplicaView replica = shard.replica();
  if (task.client_departed || timeouts_.left_ms(task) < 0) return refuse_task(task, out, kOvertakenError);
  if (!replica.leads()) return TaskOutcome::kForward;
  if (!replica.can_propose() || replica.raft().term() < task.ticket.term || has_running_copy(task))
    return TaskOutcome::kWait;
  TermIndex& index = indexes_[{task.shard, replica.raft().term()}];
  index.used_ms = host_.turn.monotonic_now_ms();
  ReceiptIndex::Finding found = index.receipts.find(replica.raft().log(), shard.log(), task.ticket);
  if (is_mutant(ReceiptMutant::kIgnoresReceipts)) found = {.is_complete = true};
  if (found.receipt) {
    if (found.index > replica.applied_index() && !is_mutant(ReceiptMutant::kTrustsUncommittedReceipts))
      return TaskOutcome::kWait;
    return take_receipt(task, *found.receipt, found, out);
  }
  task.ticket.is_lost = !found.is_complete && !is_mutant(ReceiptMutant::kGuessesBeyondLog);
  if (task.ticket.is_lost && !std::exchange(index.has_warned, true)) {
    log_warning("shard " + std::to_string(task.shard) +
                ": a request's outcome is unknown, because it was sent at index " + std::to_string(task.ticket.since) +
                " and the log begins at " + std::to_string(replica.raft().log().first()));
  }
  if (task.ticket.is_lost || found.is_overtaken) return refuse_task(task, out, kOvertakenError);
  if (task.remote) encode_notice(task, Answer::Outcome::kNotRun, host_.peers.to_peer(task.remote->node));
  return std::nullopt;
}

// After a broken link, this leader may have an earlier copy. One that was in the client's queue has left it by now.
bool LostCalls::has_running_copy(const Task& task) {
  if (!task.remote || is_mutant(ReceiptMutant::kPassesEarlierCopies)) return false;
  blocked_.take_of_client(ClientShard(task));
  return transactions_.has_request([&task](const Task& other) {
    return other.ticket.caller == task.ticket.caller && other.ticket.number == task.ticket.number;
  });
}

// The former leader may not have published the events. Subscribers that have them drop the second copy.
std::optional<TaskOutcome> LostCalls::take_receipt(Task& task, const Receipt& receipt, ReceiptIndex::Finding& found,
                                                   resp::OutputBuffer& out) {
  if (is_mutant(ReceiptMutant::kDropsMessages)) found.events.clear();
  if (is_mutant(ReceiptMutant::kRepeatsMessages))
    std::ranges::for_each(found.events, [](Event& event) { event.id = {}; });
  if (const uint64_t hash = task.is_run() ? 0 : hash_in(receipt.reply); hash != 0) {
    task.ticket.expected_hash = is_mutant(ReceiptMutant::kIgnoresHashes) ? 0 : hash;
    task.ticket.is_lost = false;
    return std::nullopt;
  }
  Remembered result{.aborted = receipt.aborted, .reply_ends = receipt.reply_ends, .reply = std::string(receipt.reply)};
  if (!receipt.shards.empty()) {
    task.spans = true;
    task.spanning.edit().decided = std::make_unique<DecidedTransaction>(DecidedTransaction{
        receipt.transaction, found.time, receipt.shards, std::move(result), take_events(found.events)});
    if (is_mutant(ReceiptMutant::kSkipsCommits)) task.spanning->decided->shards.clear();
    return TaskOutcome::kSpan;
  }
  if (Transaction* const transaction = task.as<Transaction>()) take_result(*transaction, result);
  if (task.branch_request() != nullptr) {
    const Dot position{shards_.peek(task.shard).log(), found.index};
    result.reply = BranchReply{BranchReply::Status::kCommitted, true, found.time, position}.encode();
  }
  out.append(result.reply);
  return pending_.publish_again(found.events) || task.consistency.write.is_set() ? TaskOutcome::kHeld
                                                                                 : TaskOutcome::kDone;
}

// A call without a record is answered after its connection's earlier ones. Otherwise an earlier one could be lost, and
// then run behind it.
void LostCalls::before_answer(const Task& task, std::string_view reply, CommandResult& result) {
  Completion& completion = result.completion;
  const bool has_gate = completion.kind == Completion::Kind::kRaft;
  if (task.ticket.is_lost || (has_gate && completion.gate.term != task.ticket.term)) return;
  receipts_.note_reply(task, reply, completion.gate.wrote);
  const ClientShard key(task);
  if (!has_gate || completion.gate.wrote || !pending_.has_strong_command(key) ||
      is_mutant(ReceiptMutant::kAnswersOutOfOrder))
    return;
  result.outcome = TaskOutcome::kHeld;
  completion.follows_commit = pending_.awaits_commit(key);
  if (completion.follows_commit) completion.gate.point.index = shards_.peek(task.shard).replica().last_proposed_index();
}

// A queued write may wait for replies that the link has lost. The calling node sends all its calls again, so these
// copies become invalid, like those of an earlier term.
void LostCalls::on_link_lost(unsigned node, ClientQueues& queues) {
  for (const ClientShard& key : receipts_.on_link_lost(node)) {
    if (is_mutant(ReceiptMutant::kKeepsCallsOfLostLink)) continue;
    queues.for_each(key, [](Task& task) { task.ticket.term = 0; });
  }
}

void LostCalls::tick() {
  constexpr int64_t kKeepIndexMs = 1000;
  const int64_t oldest_ms = host_.turn.monotonic_now_ms() - kKeepIndexMs;
  std::erase_if(indexes_, [oldest_ms](const auto& each) { return each.second.used_ms < oldest_ms; });
  receipts_.forget_idle_callers();
  for (const auto& shard : shards_.observe()) {
    if (shard->replica().can_propose()) report_answered(*shard);
  }
}

// Without these reports, the log would have to reach back to the start of a blocked command. And a node without a
// replica knows no index.
void LostCalls::report_answered(const Shard& shard) {
  consensus::Index index = shard.replica().applied_index();
  const auto stay_before = [&](const Task& task) {
    if (task.shard == shard.id() && task.is_ticketed_call() && !is_mutant(ReceiptMutant::kReportsHeldCalls))
      index = std::min(index, task.ticket.since);
  };
  pending_.for_each_task(shard.id(), stay_before);
  transactions_.for_each_attempt([&](const TransactionAttempt& attempt) {
    if (attempt.coordinator().phase() == Coordinator::Phase::kExecuting) return;
    for (const auto& request : attempt.requests()) stay_before(*request->task);
  });
  if (std::exchange(reported_[shard.id()], index) == index || is_mutant(ReceiptMutant::kReportsNothing)) return;
  for (unsigned node = 0; node < host_.nodes().all.size(); ++node) {
    if (host_.peers.connected(node))
      send_fields(&host_.peers.to_peer(node), kAnsweredMessage, "1", shard.id(), shard.replica().raft().term(), index);
  }
}

}  // namespace capstan
