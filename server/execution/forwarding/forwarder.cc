#include "server/execution/forwarding/forwarder.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/mutant.h"
#include "server/acl/user.h"
#include "server/execution/forwarding/call_batches.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

constexpr std::string_view kReplicaLostError =
    "UNCERTAIN the replica was lost before the outcome was known: the command may have taken effect";

constexpr std::string_view kNoAnswerError =
    "UNCERTAIN the node that runs the command has not answered in time: it may have taken effect";

constexpr std::string_view kNoRoomError = "OVERLOADED unread replies of other clients fill maxmemory-clients";

// After this time, a weak read is tried at another replica, once.
constexpr int64_t kFirstReadMs = 1000;

// Whether running the task again has no effect but its reply.
bool only_reads(const Task& task) {
  return !task.is_internal() && !task.is_run() && !task.pinned && !task.invokes_script() &&
         (task.flags() & (kWrite | kPubsub | kBlocking)) == 0;
}

}  // namespace

std::optional<unsigned> Forwarder::destination(Task& task) const {
  if (task.remote) return task.remote->node;
  const bool strong = task.level() == Level::kStrong;
  // Calls to the previous leader come first; on_new_leader() decides on them at the end of the loop iteration.
  if (shards_.placement() == nullptr || (strong && shards_.leader_is_new(task.shard))) return std::nullopt;
  if (task.ticket.is_lost && shards_.term_of(task.shard) < task.ticket.term) return std::nullopt;
  const std::optional<unsigned> node = strong ? shards_.leader_elsewhere(task.shard) : nearest_replica(task.shard);
  return node && sessions_.prepare_forwarding(task, *node) ? node : std::nullopt;
}

std::optional<unsigned> Forwarder::nearest_replica(ShardId shard) const {
  return cluster::nearest_replica(shards_.coordinators(shard), [&](unsigned node) {
    if (!host_.peers.connected(node)) return cluster::Reach::kDown;
    if (stopping_.contains(node) || shards_[shard].quorums()->is_silent(host_.nodes().all[node].name))
      return cluster::Reach::kSilent;
    const auto silent = silent_.find(node);
    return silent != silent_.end() && host_.turn.monotonic_now_ms() < silent->second ? cluster::Reach::kSuspect
                                                                                     : cluster::Reach::kAnswering;
  });
}

void Forwarder::send(std::unique_ptr<Task> task, unsigned node) {
  if (task->remote) return refuse(*task);
  task->argument_bytes = forwarded_bytes(*task);
  if (task->argument_bytes > kMaxForwardedBytes) {
    return replies_.fail(std::move(task), "ERR the command is too large to be forwarded to the shard's leader");
  }
  Shard& shard = shards_[task->shard];
  last_call_ = (last_call_ + 1) & ((uint64_t{1} << kCallNumberBits) - 1);
  const uint64_t id = call_id(last_call_);
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  if (task->trace) [[unlikely]] {
    task->consistency.trace = task->trace->enter("forward", SpanKind::kClient).context();
    task->consistency.trace.sampled = true;
  }
  shard.share_reads();  // OBJECT IDLETIME has to count the client's earlier reads
  if (task->level() == Level::kStrong) issue_ticket(*task, shard);
  sessions_.call_sent(*task, node, id);
  encode(id, *task, host_.peers.buffer_for(node));
  ++host_.turn.figures()["forwarded_commands"];
  if (host_.sink.observer != nullptr) host_.sink.observer->forwarded(task->shard, task->reply_to.client, node);
  const bool may_retry = !std::exchange(task->forwarded, true) && task->level() != Level::kStrong && !task->writes();
  if (task->has_blocked()) blocked_calls_[ClientShard(*task)] = id;
  calls_.emplace(id, SentTask{std::move(task), node, may_retry ? now_ms + kFirstReadMs : INT64_MAX});
}

// The calls that follow need no clock only if this node has no unsettled weak writes, whatever their keys. And their
// time begins now, so that of the first must too.
bool Forwarder::can_lead_group(const SentTask& sent) const {
  const Task& task = *sent.task;
  return task.ticket.number == last_ticket_ && !task.freshness.seen && !task.client_departed &&
         task.deadline.since_ms == host_.turn.monotonic_now_ms() &&
         !shards_.peek(task.shard).clocks().unsettled_own_write();
}

bool Forwarder::send_in_group(const RequestOrigin& origin, ShardId shard, const BasicConsistency& consistency,
                              const CommandSpec& spec, std::span<const std::string_view> words) {
  const uint64_t last_id = call_id(last_call_);
  if (calling_worker(last_id + 1) != host_.turn.worker()) return false;
  auto found = groups_.empty() ? groups_.end() : std::prev(groups_.end());
  if (found == groups_.end() || found->second.end_id() != last_id + 1) {
    const auto first = calls_.find(last_id);
    if (first == calls_.end() || !can_lead_group(first->second)) return false;
    CallGroup group(*first->second.task, last_id, first->second.node);
    if (!group.takes(origin, shard, consistency)) return false;
    found = groups_.emplace_hint(groups_.end(), last_id + 1, std::move(group));
  } else if (!found->second.takes(origin, shard, consistency)) {
    return false;
  }
  CallGroup& group = found->second;
  const uint64_t id = call_id(++last_call_);
  const CallTicket ticket = group.add(spec, words);
  CHECK(ticket.number == last_ticket_ + 1);
  last_ticket_ = ticket.number;
  sessions_.grouped_call_sent(group.client(), id, (spec.flags & kWrite) != 0);
  batch_call(id, {origin, shard, consistency, ticket, spec, words}, host_.peers.buffer_for(group.node()));
  ++host_.turn.figures()["forwarded_commands"];
  if (host_.sink.observer != nullptr) host_.sink.observer->forwarded(shard, origin.reply_to.client, group.node());
  return true;
}

// Returns the group in which that call is unanswered, or end().
Forwarder::Groups::iterator Forwarder::find_group(uint64_t id) {
  const auto next = groups_.upper_bound(id);
  if (next == groups_.begin()) return groups_.end();
  const auto found = std::prev(next);
  return id >= found->second.first_id() && id < found->second.end_id() ? found : groups_.end();
}

// Returns false unless the answer is the plain reply to a group's next call. Any other answer splits its group.
bool Forwarder::take_grouped_answer(unsigned node, const Answer& answer) {
  const auto found = find_group(answer.id);
  if (found == groups_.end()) return false;
  CallGroup& group = found->second;
  if (answer.id != group.first_id() || node != group.node() || answer.outcome != Answer::Outcome::kDone ||
      !answer.positions.empty() || answer.reply.size() >= ReplyWindow::kLargeReplyBytes) {
    split_group(found);
    return false;
  }
  const ReplyAddress to = group.reply_to();
  sessions_.grouped_call_answered(group.client(), answer.seen);
  timeouts_.note_end(group.timed(), answer.reply);
  group.drop_first();
  if (group.empty()) groups_.erase(found);
  queues_.wake();
  host_.sink.deliver(to, answer.reply, answer.weight);
  return true;
}

Forwarder::Groups::iterator Forwarder::split_group(Groups::iterator group) {
  const unsigned node = group->second.node();
  group->second.split([&](uint64_t id, std::unique_ptr<Task> task) {
    calls_.emplace(id, SentTask{std::move(task), node});
  });
  return groups_.erase(group);
}

void Forwarder::split_groups(absl::FunctionRef<bool(const CallGroup&)> matches) {
  for (auto group = groups_.begin(); group != groups_.end();)
    group = matches(group->second) ? split_group(group) : std::next(group);
}

void Forwarder::split_groups() {
  split_groups([](const CallGroup&) { return !is_mutant(ForwarderMutant::kKeepsGroups); });
}

void Forwarder::issue_ticket(Task& task, const Shard& shard) {
  CallTicket& ticket = task.ticket;
  ticket.caller = incarnation_ + task.reply_to.client;
  if (ticket.number == 0) ticket.number = ++last_ticket_;
  ticket.term = shards_.term_of(task.shard);
  ticket.is_lost |= ticket.expected_hash != 0 && task.writes();  // the leader must know that it may have no effect
  if (ticket.is_lost) return;
  ticket.since = shard.replica().exists() ? shard.replica().applied_index() : 0;
  ticket.since_term = ticket.term;
}

// A leader's report says nothing about a copy that another leader or link has had.
void Forwarder::skip_answered(Task& task) const {
  const auto answered = answered_.find(task.shard);
  if (answered != answered_.end() && answered->second.term == task.ticket.term && !task.ticket.is_lost)
    task.ticket.since = std::max(task.ticket.since, answered->second.index);
}

Result<> Forwarder::on_answered(ShardId shard, std::span<const std::string_view> words) {
  WordReader in(words);
  const Answered reported{in.number<consensus::Term>(), in.number<consensus::Index>()};
  if (!in.ok()) return Error{ErrorCode::kInvalid, "malformed report of answered calls"};
  Answered& known = answered_[shard];
  if (known.term != reported.term) {
    split_groups();
    for (auto& [id, sent] : calls_) skip_answered(*sent.task);
  }
  if (known.term != reported.term || known.index < reported.index) known = reported;
  return {};
}

// The call's timeout is the time that is left. Short waits are ignored, because a batch has one timeout for all calls.
void Forwarder::encode(uint64_t id, Task& task, MessageBuffer& out) {
  constexpr int64_t kShortWaitMs = 20;
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  const BasicConsistency asked = task.consistency;
  task.deadline.give_grace(now_ms);
  if (timeouts_.stalled_ms(task) > kShortWaitMs)
    task.consistency.timeout_ms = std::min(timeouts_.left_ms(task), asked.timeout_ms);
  if (asked.read_use == ReadUse::kOptional && !host_.turn.active_protocol().supports(Capability::kOptionalReads)) {
    task.consistency.read = {};
    task.consistency.read_use = ReadUse::kDefault;
  }
  if (!batch_call(id, task, out)) encode_call(id, task, now_ms, out.messages());
  static_cast<BasicConsistency&>(task.consistency) = asked;
}

// The other node's error for a missed quorum says more than ours would, so we wait for it a little longer.
bool Forwarder::is_overdue(const SentTask& sent) const {
  if (host_.turn.monotonic_now_ms() > sent.lost_at_ms) return true;
  const bool uses_quorum = sent.task->consistency.write.is_set() || sent.task->consistency.read.is_set();
  return !sent.blocked && timeouts_.left_ms(*sent.task) + (uses_quorum ? RequestDeadline::kGraceMs : 0) < 0;
}

void Forwarder::refuse(const Task& task) {
  if (task.level() != Level::kStrong && task.writes() && !has_broken_chain(task)) {
    uint64_t& last = last_refused_[{task.remote->node, calling_worker(task.reply_to.place), task.shard}];
    last = std::max(last, task.reply_to.place);
  }
  encode_notice(task, Answer::Outcome::kRefused, host_.peers.to_peer(task.remote->node));
}

bool Forwarder::has_broken_chain(const Task& task) const {
  if (task.freshness.chain == 0 || last_refused_.empty() || is_mutant(ForwarderMutant::kIgnoresChains)) return false;
  const auto last = last_refused_.find({task.remote->node, calling_worker(task.reply_to.place), task.shard});
  return last != last_refused_.end() && last->second >= task.freshness.chain;
}

// A new process numbers its calls anew. The reports on the new link must not count for calls on the old one.
void Forwarder::on_new_link(unsigned node) {
  split_groups();
  lose_calls([node](const SentTask& sent) { return sent.node == node && sent.task->ticket.number != 0; });
  silent_.erase(node);
  stopping_.erase(node);
  absl::erase_if(stepped_down_, [node](const auto& each) { return each.first == node; });
  absl::erase_if(last_refused_, [node](const auto& each) { return std::get<0>(each.first) == node; });
}

void Forwarder::on_answer(unsigned node, const Answer& answer) {
  if (!silent_.empty()) silent_.erase(node);
  if (!groups_.empty() && take_grouped_answer(node, answer)) return;
  if (answer.outcome == Answer::Outcome::kBlocked) return on_blocked(answer, node);
  const auto sent = calls_.find(answer.id);
  if (sent == calls_.end() || sent->second.node != node) return;  // the call has timed out
  if (answer.outcome == Answer::Outcome::kDecided) return host_.sink.run_decided(sent->second.task->reply_to);
  if (answer.outcome == Answer::Outcome::kLost) return lose_call(sent);
  if (answer.outcome == Answer::Outcome::kNotRun) {
    CallTicket& ticket = sent->second.task->ticket;
    ticket.is_lost = false;
    ticket.since_term = ticket.term;
    return;
  }
  if (answer.outcome == Answer::Outcome::kRunning) {
    if (sent->second.lost_at_ms != INT64_MAX) sent->second.lost_at_ms += answer.more_ms;
    return timeouts_.postpone(*sent->second.task, answer.more_ms);
  }
  std::unique_ptr<Task> task = take_call(sent);
  if (answer.outcome == Answer::Outcome::kSpans) {
    make_spanning(*task, host_.turn);
    queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
    return queues_.wake();
  }
  if (answer.outcome == Answer::Outcome::kRefused) {
    constexpr int64_t kRefusalMs = 1000;  // for so long, farther replicas are asked first
    if (task->level() != Level::kStrong) silent_[node] = host_.turn.monotonic_now_ms() + kRefusalMs;
    return queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
  }
  if (answer.reply.size() >= ReplyWindow::kWindowBytes && only_reads(*task)) [[unlikely]] {
    // The workers of other nodes answer independently, so together they can send more than this node has room for.
    // A repeated read waits for its turn there. It must not fall behind a later command of its client.
    const ReplyTurns& turns = replies_.turns();
    const uint64_t unsent_bytes = turns.holders() > 1 ? turns.unsent_bytes() : 0;
    const uint64_t limit = host_.turn.settings().client_memory.shared_bytes;
    const bool may_repeat = !sessions_.has_unanswered(ClientShard(*task), kAnyUnanswered) &&
                            !sessions_.has_later_write(*task, answer.id) &&
                            timeouts_.left_ms(*task) > task->deadline.timeout_ms / 2;
    if (may_repeat && unsent_bytes != 0 && unsent_bytes + turns.slow_bytes() + answer.reply.size() > limit)
      return queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
    if (unsent_bytes > limit) {
      queues_.wake();
      return replies_.fail(std::move(task), kNoRoomError);
    }
  }
  sessions_.call_answered(*task, node, answer.seen);
  queues_.wake();
  if (!take_answer(answer, *task)) return replies_.fail(std::move(task), kLeaderLostError);
  replies_.complete(std::move(task), answer.reply, answer.weight);
}

std::unique_ptr<Task> Forwarder::take_call(Calls::iterator sent) {
  std::unique_ptr<Task> task = std::move(sent->second.task);
  if (task->has_blocked()) blocked_calls_.erase(ClientShard(*task));
  sessions_.call_ended(*task);
  if (sent->second.handed_over) queues_.answer_came(ClientShard(*task));
  calls_.erase(sent);
  return task;
}

void Forwarder::on_blocked(const Answer& answer, unsigned node) {
  const uint64_t id = answer.id;
  const auto found = calls_.find(id);
  // A call that was given up must not take an element.
  if (found == calls_.end() || found->second.node != node) return send_unblock(node, id, Unblock::kAbandoned);
  SentTask& sent = found->second;
  Task& task = *sent.task;
  if (!task.has_blocked()) {
    task.blocking.edit().since_ms = host_.turn.monotonic_now_ms();
    task.state = std::make_unique<Awaited>();
  }
  if (!answer.more.empty()) task.awaited().resume_point = answer.more[0];
  sent.blocked = true;
  sent.lost_at_ms = sent.handed_over ? host_.turn.monotonic_now_ms() + task.consistency.timeout_ms : INT64_MAX;
  blocked_calls_[ClientShard(task)] = id;
  host_.sink.task_blocked(task);
  if (task.blocking->unblock != Unblock::kNo) send_unblock(node, id, task.blocking->unblock);
}

void Forwarder::send_unblock(unsigned node, uint64_t id, Unblock how) {
  encode_unblock({id, how}, host_.peers.to_peer(node));
}

bool Forwarder::unblock(const ClientShard& key, Unblock how) {
  const auto call = blocked_calls_.find(key);
  if (call == blocked_calls_.end()) return false;
  const SentTask& sent = calls_.find(call->second)->second;
  sent.task->blocking.edit().unblock = how;  // in case it is sent back, or does not wait there yet
  send_unblock(sent.node, call->second, how);
  return true;
}

// A blocking command may be waiting at the leader before this node hears of it.
void Forwarder::client_departed(uint64_t client) {
  split_groups([client](const CallGroup& group) { return group.client().client == client; });
  for (auto& [id, sent] : calls_) {
    if (sent.task->reply_to.client != client || std::exchange(sent.task->client_departed, true)) continue;
    if (sent.task->as<OwnedArguments>() && may_block(*sent.task->spec, sent.task->words()))
      send_unblock(sent.node, id, Unblock::kAbandoned);
  }
}

void Forwarder::on_peer_lost(unsigned node) {
  split_groups();
  lose_calls([node](const SentTask& sent) { return sent.node == node; });
}

void Forwarder::on_announcement(unsigned node, ShardId shard, bool serves) {
  if (serves) {
    stepped_down_.erase({node, shard});
  } else {
    stepped_down_.emplace(node, shard);
  }
}

// A leader that had not begun to serve announces no end, but it says that it shuts down.
bool Forwarder::has_stepped_down(unsigned node, ShardId shard) const {
  return stepped_down_.contains({node, shard}) || stopping_.contains(node);
}

// A leader that has stepped down is alive and will answer, however long the election and the next commits take.
void Forwarder::on_new_leader(ShardId shard, bool after_silence) {
  constexpr int64_t kLastAnswerMs = 1000;
  split_groups();
  const std::optional<unsigned> leader = host_.find_node(shards_.leader_of(shard));
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  const auto at_old_leader = [&](const SentTask& sent) {
    return sent.task->shard == shard && sent.task->level() == Level::kStrong &&
           (sent.node != leader || sent.task->ticket.term != shards_.term_of(shard));
  };
  lose_calls([&](const SentTask& sent) {
    return at_old_leader(sent) && after_silence && !has_stepped_down(sent.node, shard);
  });
  for (auto& [id, sent] : calls_) {
    if (!at_old_leader(sent) || std::exchange(sent.handed_over, true)) continue;
    const bool is_patient = has_stepped_down(sent.node, shard);
    if (!is_patient || sent.blocked)
      sent.lost_at_ms = now_ms + (is_patient ? sent.task->consistency.timeout_ms : kLastAnswerMs);
    queues_.expect_answer(ClientShard(*sent.task));
  }
}

void Forwarder::check_deadlines() {
  split_groups([this](const CallGroup& group) { return timeouts_.left_ms(group.timed()) < 0; });
  lose_calls([this](const SentTask& sent) {
    if (!is_overdue(sent)) return false;
    silent_[sent.node] = INT64_MAX;
    return true;
  });
}

void Forwarder::lose_calls(absl::FunctionRef<bool(const SentTask&)> lost) {
  std::vector<uint64_t> ids;
  for (const auto& [id, sent] : calls_) {
    if (lost(sent)) ids.push_back(id);
  }
  std::sort(ids.begin(), ids.end());  // the clients' order
  for (const uint64_t id : ids) lose_call(calls_.find(id));
}

// A read is simply sent again, unless it could then see a later write of its client. Other calls need the log.
void Forwarder::lose_call(Calls::iterator sent) {
  const uint64_t id = sent->first;
  const bool is_late = is_overdue(sent->second);
  const bool has_time = sent->second.blocked || timeouts_.left_ms(*sent->second.task) >= 0;
  std::unique_ptr<Task> task = take_call(sent);
  const bool is_read = task->is_repeatable();
  if (!is_read || (sessions_.has_later_write(*task, id) && !is_mutant(ForwarderMutant::kRepeatsOvertakenReads))) {
    if (task->ticket.number == 0 || !has_time || !(is_read || task->gets_receipt())) {
      const std::string_view lost = task->level() == Level::kStrong ? kLeaderLostError : kReplicaLostError;
      return replies_.fail(std::move(task), is_read ? kOvertakenError : is_late ? kNoAnswerError : lost);
    }
    skip_answered(*task);
    task->ticket.is_lost = true;
  }
  queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
}

bool Forwarder::has_calls(ShardId shard) const {
  return std::ranges::any_of(calls_, [shard](const auto& call) { return call.second.task->shard == shard; }) ||
         std::ranges::any_of(groups_, [shard](const auto& group) { return group.second.shard() == shard; });
}

bool Forwarder::has_call_at(unsigned node, ShardId shard) const {
  const auto is_there = [&](const auto& group) { return group.second.node() == node && group.second.shard() == shard; };
  if (std::ranges::any_of(groups_, is_there)) return true;
  return std::any_of(calls_.begin(), calls_.end(), [node, shard](const auto& call) {
    const SentTask& sent = call.second;
    return sent.node == node && sent.task->shard == shard && (sent.task->level() == Level::kStrong || !sent.blocked);
  });
}

bool Forwarder::has_call(absl::FunctionRef<bool(const Task&)> matches) const {
  CHECK(groups_.empty());
  return std::any_of(calls_.begin(), calls_.end(),
                     [matches](const auto& call) { return !call.second.blocked && matches(*call.second.task); });
}

bool Forwarder::idle() const {
  return groups_.empty() && std::ranges::all_of(calls_, [](const auto& call) { return call.second.blocked; });
}

}  // namespace capstan
