#include "server/execution/replies/pending_replies.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "formats/protocol/error_table.h"
#include "server/execution/forwarding/forwarding.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

constexpr std::string_view kTryAgain = "TRYAGAIN the shard's leadership moved before the command took effect";
constexpr std::string_view kNotAgreed =
    "UNCERTAIN the shard's replicas did not agree in time: the command may have taken effect, or still do so";
constexpr std::string_view kNotConfirmed = "TRYAGAIN the shard's replicas did not answer in time";
constexpr std::string_view kNotStored =
    "UNCERTAIN the hint could not be written to the disk in time: the command may still take effect";

size_t bytes_of(std::span<const Event> events) {
  size_t bytes = 0;
  for (const Event& event : events) bytes += event.key.size() + event.message.size();
  return bytes;
}

// Returns by how much a call's Raft entry exceeds its arguments. The link has paced those on their way here.
size_t added_bytes(const Task& task, const ReplyGate& gate) {
  const size_t bytes = task.is_ticketed_call() ? gate.written_bytes : 0;
  return bytes < ReplyWindow::kLargeEntryBytes ? 0 : bytes - std::min(bytes, forwarded_bytes(task));
}

// Whether the task's answer needs nothing but its id and the reply.
bool is_plain_call(const Task& task) {
  return task.is_ticketed_call() && task.remote->batched && !task.remote->has_options && !task.state;
}

// Returns a task for answering the call with that id, which has run in the group of `first`.
std::unique_ptr<Task> task_for_answer(const Task& first, uint64_t id) {
  std::unique_ptr<Task> task = make_task(first, first.shard, first.consistency, *first.spec, OwnedArguments());
  task->reply_to.place = id;
  task->remote = RemotePart{.node = first.remote->node, .batched = true};
  task->ticket = first.ticket;
  task->ticket.number += id - first.reply_to.place;
  task->deadline = first.deadline;
  return task;
}

}  // namespace

// ---- holding

// A command that failed has written nothing, so it waits for no acknowledgements.
void PendingReplies::hold(Shard& shard, const RequestOrigin& origin, const BasicConsistency& consistency,
                          std::string_view reply, CommandResult&& result) {
  const RequestDeadline deadline{host_.turn.monotonic_now_ms(), consistency.timeout_ms};
  if (add_to_group({origin, consistency, deadline, shard.id(), nullptr}, reply, result)) return;
  BasicConsistency wanted = consistency;
  if (reply.starts_with('-')) wanted.write = {};
  add(shard, origin, wanted, reply, std::move(result));
}

void PendingReplies::hold(std::unique_ptr<Task> task, std::string_view reply, CommandResult&& result) {
  const size_t paced_bytes = added_bytes(*task, result.completion.gate);
  const bool is_paced = paced_bytes >= ReplyWindow::kLargeEntryBytes;
  if (!is_paced && is_plain_call(*task) && add_to_group(timed(*task), reply, result))
    return replies_.turns().note_reply(*task, reply.size());
  Shard& shard = shards_[task->shard];
  BasicConsistency wanted = task->consistency;
  const Transaction* const transaction = task->as<Transaction>();
  if (transaction != nullptr ? transaction->aborted || transaction->refused : reply.starts_with('-')) wanted.write = {};
  if (task->remote && task->level() != Level::kStrong) task->remote->shown = shard.clocks().visible_at(task->level());
  Reply& held = add(shard, *task, wanted, reply, std::move(result));
  if (!task->has_blocked()) held.deadline = task->deadline;
  held.deadline.give_grace(host_.turn.monotonic_now_ms());
  if (is_paced) held.paced_entry = replies_.window().pace(ClientShard(*task), paced_bytes);
  held.task = std::move(task);
}

// Adds the reply to the last held one, if it is the connection's next and waits for exactly the same. An error goes
// alone, because it may count towards the timeouts of later requests.
bool PendingReplies::add_to_group(const TimedRequest& request, std::string_view bytes, const CommandResult& result) {
  if (!holds_any(request.shard) || by_shard_[request.shard]->for_commit.empty()) return false;
  Reply& first = by_shard_[request.shard]->for_commit.back();
  ReplyAddress next = first.origin.reply_to;
  next.place += first.following.size() + 1;
  if (request.origin.reply_to != next || request.origin.database != first.origin.database) return false;
  const ReplyGate& gate = result.completion.gate;
  const ReplyGate& awaited = first.completion.gate;
  const bool waits_for_same = result.completion.kind == Completion::Kind::kRaft && gate.term == awaited.term &&
                              gate.point.index == awaited.point.index && gate.point.round == awaited.point.round &&
                              request.consistency == first.consistency && !request.consistency.write.is_set() &&
                              request.deadline.since_ms == first.deadline.since_ms;
  const bool has_events =
      !result.events.empty() || published_at_once_.delivered || !first.events.empty() || first.publications.delivered;
  const bool is_same_kind = request.task != nullptr ? first.task && is_plain_call(*first.task) : !first.task;
  if (!waits_for_same || has_events || !is_same_kind || bytes.starts_with('-') || !first.following.has_room_for(bytes))
    return false;
  first.following.add(bytes, gate.wrote);
  return true;
}

// Returns the replies of a group one by one, so that each can fail in its own way.
std::vector<PendingReplies::Reply> PendingReplies::split_group(Reply&& first) {
  const FollowingReplies following = std::exchange(first.following, {});
  std::vector<Reply> replies;
  replies.reserve(following.size() + 1);
  const Reply& model = replies.emplace_back(std::move(first));
  following.for_each(model.origin.reply_to.place, [&](uint64_t place, std::string_view, bool wrote) {
    Reply& reply = replies.emplace_back();
    reply.origin = model.origin;
    reply.origin.reply_to.place = place;
    reply.consistency = model.consistency;
    reply.completion = model.completion;
    reply.completion.gate.wrote = wrote;
    reply.deadline = model.deadline;
    if (model.task) reply.task = task_for_answer(*model.task, place);
  });
  return replies;
}

void PendingReplies::hold_events(Shard& shard, CommandResult&& result) { add(shard, {}, {}, {}, std::move(result)); }

// Events do not pass the held ones of their own log.
void PendingReplies::publish_at_once(ShardId shard, CommandResult& result) {
  const bool raft = result.completion.kind == Completion::Kind::kRaft;
  if (holds_any(shard) && (raft ? by_shard_[shard]->unpublished > 0 : !by_shard_[shard]->for_sync.empty())) {
    result.outcome = TaskOutcome::kHeld;
    return;
  }
  published_at_once_ = publish(std::exchange(result.events, {}));
  if (published_at_once_.delivered) result.outcome = TaskOutcome::kHeld;
}

bool PendingReplies::publish_again(std::span<const Event> events) {
  published_at_once_ = publish(events);
  return published_at_once_.delivered != nullptr;
}

void PendingReplies::for_each_reply(ShardId id, absl::FunctionRef<void(Reply&)> visit) const {
  if (!holds_any(id)) return;
  ShardReplies& held = *by_shard_[id];
  for (auto* const queue : {&held.for_read_index, &held.for_commit, &held.for_sync, &held.for_delivery})
    std::ranges::for_each(*queue, visit);
  for (QuorumQueue& queue : held.for_quorum) std::ranges::for_each(queue.replies, visit);
}

void PendingReplies::hold_up_queue(const ClientShard& key) {
  for_each_reply(key.shard, [&](Reply& reply) {
    if (reply.origin.reply_to.client == key.client && !std::exchange(reply.holds_up_queue, true))
      queues_.expect_answer(key);
  });
}

PendingReplies::Publications PendingReplies::publish(std::span<const Event> events) {
  return {host_.sink.publish_events(events), bytes_of(events)};
}

PendingReplies::Reply& PendingReplies::add(Shard& shard, const RequestOrigin& origin,
                                           const BasicConsistency& consistency, std::string_view bytes,
                                           CommandResult&& result) {
  if (by_shard_.size() <= shard.id()) by_shard_.resize(shard.id() + 1);
  std::unique_ptr<ShardReplies>& held = by_shard_[shard.id()];
  if (!held) held = std::make_unique<ShardReplies>();
  shards_.wake(shard.id());
  const Completion& completion = result.completion;
  const bool raft = completion.kind == Completion::Kind::kRaft;
  // All STRONG events share one queue, so a script that only publishes cannot overtake a write's notification.
  const bool only_reads = raft && result.events.empty() && !completion.follows_commit &&
                          completion.gate.point.index <= shard.replica().raft().commit();
  Reply& reply = (!raft ? held->for_sync : only_reads ? held->for_read_index : held->for_commit).emplace_back();
  if (raft && !result.events.empty()) ++held->unpublished;
  reply.origin = origin;
  if (raft && origin.reply_to.client != 0) {
    StrongCommands& commands = held->strong_commands[origin.reply_to.client];
    if (commands.all++ == 0) commands.last_complete = origin.reply_to.place - 1;
    reply.awaits_commit = !only_reads;
    commands.for_commit += only_reads ? 0 : 1;
  }
  reply.consistency = consistency;
  reply.completion = completion;
  reply.deadline = {host_.turn.monotonic_now_ms(), consistency.timeout_ms};
  reply.bytes = bytes;
  const size_t held_bytes = bytes.size() + bytes_of(result.events);
  if (held_bytes >= ReplyWindow::kLargeReplyBytes)
    reply.window_hold =
        replies_.window().hold({origin.reply_to.client, shard.id()}, reply.consistency.level, held_bytes);
  reply.events = std::move(result.events);
  if (published_at_once_.delivered) reply.publications = std::exchange(published_at_once_, {});
  // A weak write is applied already, so the replicas work while this node syncs.
  if (!raft && reply.consistency.write.is_set() && shard.clustered()) reply.round = shard.quorums()->begin_write();
  return reply;
}

std::deque<PendingReplies::Reply>& PendingReplies::quorum_queue(ShardReplies& replies, const Quorum& write,
                                                                Level level) {
  for (QuorumQueue& queue : replies.for_quorum) {
    if (queue.write == write && queue.level == level) return queue.replies;
  }
  return replies.for_quorum.emplace_back(QuorumQueue{write, level}).replies;
}

// ---- releasing

void PendingReplies::release() {
  for (ShardId id = 0; id < by_shard_.size(); ++id) {
    ShardReplies* const held = by_shard_[id].get();
    if (held == nullptr || !shards_.is_awake(id) || held->empty()) continue;
    Shard& shard = shards_.peek(id);
    for (auto* const queue : {&held->for_read_index, &held->for_commit, &held->for_sync})
      release_completed(shard, *queue);
    for (QuorumQueue& queue : held->for_quorum) release_acknowledged(shard, queue);
    held->for_quorum.remove_if([](const QuorumQueue& queue) { return queue.replies.empty(); });
    release_delivered(shard, held->for_delivery);
    // Raft's replies need no polling, because whatever advances a group wakes its shard.
    if (!held->for_sync.empty() || !held->for_quorum.empty() || !held->for_delivery.empty()) shards_.wake(id);
  }
}

void PendingReplies::release_completed(Shard& shard, std::deque<Reply>& queue) {
  while (!queue.empty()) {
    const ReplyFate fate = shard.records().fate(queue.front().completion);
    if (fate == ReplyFate::kOpen) return;
    Reply reply = std::move(queue.front());
    queue.pop_front();
    if (!reply.events.empty() && reply.completion.kind == Completion::Kind::kRaft) --by_shard_[shard.id()]->unpublished;
    if (fate == ReplyFate::kTrue && !reply.events.empty())
      reply.publications = publish(std::exchange(reply.events, {}));
    if (reply.only_events()) continue;
    if (reply.paced_entry && fate == ReplyFate::kTrue) replies_.note_commit(*reply.task, std::move(reply.paced_entry));
    if (reply.completion.kind == Completion::Kind::kRaft) end_strong_command(shard, reply);
    if (reply.consistency.level == Level::kStrong) queues_.wake();  // the client's weak commands may wait for this one
    if (fate != ReplyFate::kTrue) {
      for (Reply& each : split_group(std::move(reply))) end_without_commit(shard, each, fate);
    } else if (reply.consistency.write.is_set()) {
      if (reply.task && reply.task->trace) reply.task->trace->enter("quorum.write");
      if (reply.round == 0 && shard.clustered()) reply.round = shard.quorums()->begin_write();
      std::deque<Reply>& next = quorum_queue(*by_shard_[shard.id()], reply.consistency.write, reply.consistency.level);
      next.push_back(std::move(reply));
    } else {
      send(shard, reply);
    }
  }
}

void PendingReplies::end_strong_command(const Shard& shard, const Reply& reply) {
  auto& counts = by_shard_[shard.id()]->strong_commands;
  const auto count = counts.find(reply.origin.reply_to.client);
  if (count == counts.end()) return;
  count->second.for_commit -= reply.awaits_commit ? 1 : 0;
  count->second.last_complete = reply.origin.reply_to.place + reply.following.size();
  if (--count->second.all == 0) counts.erase(count);
}

void PendingReplies::release_acknowledged(Shard& shard, QuorumQueue& queue) {
  while (!queue.replies.empty()) {
    const QuorumRound round = queue.replies.front().round;
    const QuorumStatus status = quorum_status(shard, queue.replies.front());
    if (status.state == QuorumStatus::State::kWaiting) return;
    if (status.tally.met()) queue.acknowledged_ms = host_.turn.monotonic_now_ms();
    for (; !queue.replies.empty() && queue.replies.front().round == round; queue.replies.pop_front()) {
      finish_quorum(shard, queue.replies.front(), status.tally);
    }
  }
}

// On a single node, a W above 1 is refused before the write.
QuorumStatus PendingReplies::quorum_status(Shard& shard, const Reply& reply) {
  if (!shard.clustered()) return {QuorumStatus::State::kUnreachable, {1, reply.consistency.write.needed(1)}};
  return shard.quorums()->check_write(reply.round, reply.consistency.write, reply.consistency.level);
}

void PendingReplies::finish_quorum(Shard& shard, Reply& reply, const QuorumTally& tally) {
  if (!tally.met()) {
    if (shard.clustered()) shard.quorums()->count_failure();
    if (shard.clustered() && !shard.quorums()->has_stored(reply.round)) return give_up(shard, reply, kNotStored);
    // The transaction took effect, so its commands that need no shard must still run.
    Transaction* const transaction = reply.task ? reply.task->as<Transaction>() : nullptr;
    (transaction != nullptr ? transaction->instead : reply.bytes) =
        encode_error("UNCERTAIN " + std::to_string(tally.count) + " of " + std::to_string(tally.needed) +
                     " replicas acknowledged; the write is kept and will spread");
  }
  send(shard, reply);
}

void PendingReplies::release_delivered(Shard& shard, std::deque<Reply>& queue) {
  while (!queue.empty()) {
    const bool overdue = shard.clustered() && host_.turn.monotonic_now_ms() > queue.front().publications.due_ms;
    if (!*queue.front().publications.delivered && !overdue) return;
    Reply reply = std::move(queue.front());
    queue.pop_front();
    reply.publications = {};
    send(shard, reply);
  }
}

void PendingReplies::release_queue(const Shard& shard, const Reply& reply) {
  if (reply.holds_up_queue) queues_.answer_came({reply.origin.reply_to.client, shard.id()});
}

void PendingReplies::send(Shard& shard, Reply& reply) {
  if (Publications& publications = reply.publications; publications.delivered && !*publications.delivered) {
    // The command has taken effect, so its reply must reach a calling node in time.
    publications.due_ms = host_.turn.monotonic_now_ms() + timeouts_.left_ms(reply.timed(shard)) / 2;
    reply.window_hold = replies_.window().hold({reply.origin.reply_to.client, shard.id()}, reply.consistency.level,
                                               reply.bytes.size() + publications.bytes);
    return by_shard_[shard.id()]->for_delivery.push_back(std::move(reply));
  }
  // A repeated commit has no publications of its own, and queues behind those of the first one.
  const bool is_branch_reply = reply.task && reply.task->branch_request() != nullptr;
  if (is_branch_reply && std::exchange(reply.completion.follows_commit, false)) {
    reply.publications = {.delivered = std::make_shared<const bool>(true)};
    return by_shard_[shard.id()]->for_delivery.push_back(std::move(reply));
  }
  release_queue(shard, reply);
  std::optional<unsigned> node;
  if (reply.task) {
    if (reply.task->remote) node = reply.task->remote->node;
    replies_.complete(std::move(reply.task), reply.bytes);
  } else {
    timeouts_.note_end(reply.timed(shard), reply.bytes);
    host_.sink.deliver(reply.origin.reply_to, reply.bytes, shard.keys_in(reply.origin.database));
  }
  if (!reply.following.empty()) replies_.complete_following(shard, reply.origin, node, reply.following);
}

// A deposed leader leaves a call, or the end of a transaction, to the next leader.
void PendingReplies::end_without_commit(Shard& shard, Reply& reply, ReplyFate fate) {
  const ReplyGate& gate = reply.completion.gate;
  host_.turn.scripts().reset_variables();  // the request may have called a function, and may run again
  const Task* const task = gate.term != 0 ? reply.task.get() : nullptr;
  if (task != nullptr && task->is_ticketed_call()) {
    release_queue(shard, reply);
    return encode_notice(*task, Answer::Outcome::kLost, host_.peers.to_peer(task->remote->node));
  }
  if (task != nullptr && task->branch_request() != nullptr && task->is_repeatable())
    return queues_.put_back(std::move(reply.task), host_.turn.monotonic_now_ms());
  give_up(shard, reply, gate.wrote && fate == ReplyFate::kUnknown ? kLeaderLostError : kTryAgain);
}

void PendingReplies::give_up(Shard& shard, Reply& reply, std::string_view message) {
  release_queue(shard, reply);
  if (!reply.task) {
    const std::string error = encode_error(message);
    timeouts_.note_end(reply.timed(shard), error);
    return host_.sink.deliver(reply.origin.reply_to, error, 0);
  }
  // A blocking command that found nothing goes on at the next leader.
  const ReplyGate& gate = reply.completion.gate;
  if (reply.task->has_blocked() && !gate.wrote && !shard.replica().leads_in(gate.term)) {
    return queues_.put_back(std::move(reply.task), host_.turn.monotonic_now_ms());
  }
  replies_.fail(std::move(reply.task), message);
}

// ---- deadlines

void PendingReplies::check_deadlines() {
  for (ShardId id = 0; id < by_shard_.size(); ++id) {
    ShardReplies* const held = by_shard_[id].get();
    if (held == nullptr) continue;
    expire_uncommitted(shards_[id], held->for_commit);
    expire_uncommitted(shards_[id], held->for_read_index);
    for (QuorumQueue& queue : held->for_quorum) expire_unacknowledged(shards_[id], queue);
  }
}

// A write's notifications stay in the queue, because its record may still commit.
void PendingReplies::expire_uncommitted(Shard& shard, std::deque<Reply>& queue) {
  std::vector<Reply> overdue;
  for (Reply& reply : queue) {
    if (reply.only_events() || !is_overdue(shard, reply)) continue;
    Reply& taken = overdue.emplace_back(std::exchange(reply, Reply()));
    reply.completion = taken.completion;
    if (taken.completion.gate.wrote) reply.events.swap(taken.events);
    if (!taken.events.empty()) --by_shard_[shard.id()]->unpublished;
  }
  std::erase_if(queue, [](const Reply& reply) { return reply.only_events() && reply.events.empty(); });
  for (Reply& reply : overdue) {
    end_strong_command(shard, reply);
    for (Reply& each : split_group(std::move(reply))) {
      const ReplyGate& gate = each.completion.gate;
      const bool leads = shard.replica().leads_in(gate.term);
      give_up(shard, each, gate.wrote ? (leads ? kNotAgreed : kLeaderLostError) : leads ? kNotConfirmed : kTryAgain);
    }
  }
}

// While the replicas keep acknowledging earlier writes, they are only overloaded, and a default timeout does not end.
void PendingReplies::expire_unacknowledged(Shard& shard, QuorumQueue& queue) {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  std::vector<Reply> overdue;
  for (Reply& reply : queue.replies) {
    const bool makes_progress = queue.level != Level::kStrong && reply.consistency.has_default_timeout &&
                                !(reply.task && reply.task->remote) && queue.acknowledged_ms &&
                                now_ms - *queue.acknowledged_ms < reply.consistency.timeout_ms;
    if (!makes_progress && is_overdue(shard, reply)) overdue.push_back(std::exchange(reply, Reply()));
  }
  std::erase_if(queue.replies, std::mem_fn(&Reply::only_events));  // only the emptied ones have no client
  for (Reply& reply : overdue) finish_quorum(shard, reply, quorum_status(shard, reply).tally);
}

// ---- questions

bool PendingReplies::has_strong_command(const ClientShard& key) const {
  const ShardReplies* const held = key.shard < by_shard_.size() ? by_shard_[key.shard].get() : nullptr;
  return held != nullptr && !held->strong_commands.empty() && held->strong_commands.contains(key.client);
}

bool PendingReplies::awaits_commit(const ClientShard& key) const {
  return has_strong_command(key) && by_shard_[key.shard]->strong_commands[key.client].for_commit > 0;
}

uint64_t PendingReplies::last_answered_call(const ClientShard& key) const {
  return has_strong_command(key) ? by_shard_[key.shard]->strong_commands[key.client].last_complete : UINT64_MAX;
}

void PendingReplies::for_each_task(ShardId id, absl::FunctionRef<void(const Task&)> visit) const {
  for_each_reply(id, [visit](const Reply& reply) {
    if (reply.task) visit(*reply.task);
  });
}

bool PendingReplies::awaits_sync() const {
  const auto needs_sync = [](const Reply& reply) { return reply.completion.kind == Completion::Kind::kSync; };
  return std::any_of(by_shard_.begin(), by_shard_.end(), [&](const auto& held) {
    return held && std::any_of(held->for_sync.begin(), held->for_sync.end(), needs_sync);
  });
}

bool PendingReplies::empty() const {
  return std::all_of(by_shard_.begin(), by_shard_.end(), [](const auto& held) { return !held || held->empty(); });
}

}  // namespace capstan
