#include "server/execution/session_tracker.h"

#include <algorithm>
#include <utility>

#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {

const SessionTracker::Client& SessionTracker::find(const ClientShard& key) const {
  static const Client kUnknown;
  const auto found = clients_.empty() ? clients_.end() : clients_.find(key);
  return found == clients_.end() ? kUnknown : found->second;
}

bool SessionTracker::has_caught_up(Shard& shard, const Clock& seen) {
  if (shard.clocks().has_applied(seen)) return true;
  if (ShardQuorums* const quorums = shard.quorums()) quorums->note_awaited(seen);
  return false;
}

bool SessionTracker::expects_commit(Shard& shard, uint64_t client) const {
  constexpr int64_t kPatienceMs = 1000;
  if (!lacks_commit(shard, client) || is_mutant(LocalReadMutant::kNeverWaits)) return false;
  const consensus::Group& group = shard.replica().raft();
  const bool hears_leader = group.leads() || (shards_.leader_elsewhere(shard.id()) &&
                                              group.heard_at() > boot_ns() - group.election_timeout_min());
  return (hears_leader || is_mutant(LocalReadMutant::kWaitsWhenCutOff)) &&
         host_.turn.monotonic_now_ms() - find({client, shard.id()}).raft_index_ms < kPatienceMs;
}

bool SessionTracker::has_unanswered(const ClientShard& key, unsigned kinds) const {
  const Client& client = find(key);
  const unsigned calls = (client.strong_calls > 0 ? kStrongElsewhere : 0U) |
                         (client.weak_reads > 0 ? kWeakReadElsewhere : 0U) |
                         (client.weak_writes > 0 ? kWeakWriteElsewhere : 0U);
  return (kinds & calls) != 0 || ((kinds & kStrongHere) != 0 && pending_.has_strong_command(key));
}

bool SessionTracker::has_applied_earlier_commands(Shard& shard, uint64_t client, const BasicConsistency& consistency,
                                                  bool writes) const {
  const ClientShard key(client, shard.id());
  const Client& earlier = find(key);
  if (has_unanswered(key, must_follow(RequestPath::kHere, consistency, writes))) return false;
  if (consistency.level == Level::kStrong) return has_caught_up(shard, earlier.unsettled);
  return (earlier.raft_index == 0 && earlier.last_write.empty()) ||
         has_caught_up(shard, predecessors(earlier, shard.log()));
}

bool SessionTracker::has_applied_answered_commands(Shard& shard, uint64_t client) const {
  const Client& earlier = find({client, shard.id()});
  return earlier.raft_index <= shard.replica().applied_index() &&
         (earlier.unsettled.empty() || shard.clocks().has_applied(earlier.unsettled));
}

// A weak command does not wait for a write whose coordinator is unreachable: that node may have the only copy.
Clock SessionTracker::predecessors(const Client& client, LogId raft_log) const {
  Clock clock;
  clock.set(raft_log, client.raft_index);
  if (!client.last_writer || host_.peers.connected(*client.last_writer)) clock.merge(client.last_write);
  return clock;
}

bool SessionTracker::fix_session(Task& task) const {
  if (!task.consistency.session || task.freshness.seen) return true;
  const bool is_weak = task.level() != Level::kStrong;
  if (is_weak && has_unanswered(ClientShard(task), must_follow(RequestPath::kFromClock, task.consistency)))
    return false;
  // The clock is fixed now, or the wait might never end while others write.
  task.freshness.seen = seen_elsewhere(task.shard);
  return true;
}

// The request of a coordinator belongs to no session.
bool SessionTracker::prepare_forwarding(Task& task, unsigned node) const {
  task.freshness.chain = 0;
  if (task.is_internal()) return true;
  const bool is_strong = task.level() == Level::kStrong;
  if (!is_strong && task.consistency.session) {
    if (!fix_session(task) || !task.freshness.seen) return false;
    // The clock may date from a time when this replica still served, and then lacks the writes that it took.
    task.freshness.seen->merge(shards_.last_served(task.shard));
    return true;
  }
  const bool writes = !is_strong && task.writes();  // it matters only to weak requests
  if (!is_ordered(task.level(), writes)) return true;
  const ClientShard key(task);
  const Client& client = find(key);
  const bool is_chained =
      !is_strong && client.weak_writes > 0 && !task.forwarded && client.chain != 0 && client.chain_node == node;
  const RequestPath path = is_chained ? RequestPath::kChained : RequestPath::kForwarded;
  if (has_unanswered(key, must_follow(path, task.consistency, writes))) return false;
  if (is_strong) {
    task.freshness.seen = unsettled_writes(task);
    return true;
  }
  if (is_chained) task.freshness.chain = client.chain;
  task.freshness.seen = predecessors(client, shards_.peek(task.shard).log());
  task.freshness.seen->merge(shards_.last_served(task.shard));
  return true;
}

// A STRONG request normally follows all weak writes of its node, because a pool may write on one connection and read on
// another. Behind a backlog, it follows only those of its own connection and those to its keys. A script that
// declares keys is trusted to name all that it needs, or locks and job queues would stop during every bulk load.
std::optional<Dot> SessionTracker::needed_own_write(Shard& shard, uint64_t client,
                                                    absl::FunctionRef<TaskKeys()> get_keys) {
  const std::optional<Dot> latest = shard.clocks().unsettled_own_write();
  if (!latest || !shard.replica().has_own_backlog() || is_mutant(BacklogMutant::kAwaitsWholeNode)) return latest;
  const TaskKeys keys = is_mutant(BacklogMutant::kIgnoresKeys) ? TaskKeys() : get_keys();
  if (keys.uses_all_keys || keys.has_keyless_script) return latest;
  const LastWriteIndex& writes = shard.control().own_writes();
  uint64_t number = is_mutant(BacklogMutant::kIgnoresClient) ? 0 : writes.find(hash_of_client(client));
  for (const uint64_t key : keys.hashes) number = std::max(number, writes.find(key));
  if (number == 0) return std::nullopt;
  return Dot{latest->log, number};
}

std::optional<Clock> SessionTracker::unsettled_writes(const ClientShard& key, bool session,
                                                      absl::FunctionRef<TaskKeys()> get_keys) const {
  Clock written = find(key).unsettled;
  if (const std::optional<Dot> own = needed_own_write(shards_[key.shard], key.client, get_keys))
    written.set(own->log, std::max(written[own->log], own->number));
  if (session) written.merge(seen_by_clients(shards_[key.shard]));
  if (written.empty()) return std::nullopt;
  return written;
}

std::optional<Clock> SessionTracker::unsettled_writes(const Task& task) const {
  return unsettled_writes(ClientShard(task), task.consistency.session, [&task] { return TaskKeys::of(task); });
}

ShardClocks SessionTracker::unsettled_writes(uint64_t client, bool session, const TaskKeys& keys) const {
  ShardClocks all;
  for (const auto& shard : shards_) {
    if (std::optional<Clock> written =
            unsettled_writes(ClientShard(client, shard->id()), session, [&keys] { return keys; }))
      all[shard->id()] = std::move(*written);
  }
  return all;
}

Clock SessionTracker::seen_elsewhere(ShardId shard) const {
  const auto found = seen_elsewhere_.find(shard);
  Clock seen = found == seen_elsewhere_.end() ? Clock() : found->second;
  seen.merge(shards_.last_served(shard));
  return seen;
}

Clock SessionTracker::seen_by_clients(Shard& shard) const {
  Clock clock = shard.clocks().visible_at(Level::kLocal);
  if (const Clock elsewhere = seen_elsewhere(shard.id()); !shard.clocks().has_applied(elsewhere))
    clock.merge(elsewhere);
  return clock;
}

// A script may come back, to be sent again as a transaction.
void SessionTracker::call_sent(Task& task, unsigned node, uint64_t id) {
  if (task.is_internal()) return;
  Client& client = count_call(task, 1);
  client.called_node = node;
  task.ticket.follows_calls = client.strong_calls > 1;
  if (task.was_weak) client.chain = 0;
  if (!task.writes()) return;
  client.last_write_call = id;
  if (task.level() == Level::kStrong) return;
  client.chain = task.invokes_script() ? 0 : client.weak_writes == 1 ? id : task.freshness.chain;
  client.chain_node = node;
}

SessionTracker::Client& SessionTracker::count_call(const Task& task, int change) {
  Client& client = clients_[ClientShard(task)];
  if (task.level() == Level::kStrong) {
    client.strong_calls += change;
    // In the order `key`, later weak requests wait only for weak ones.
    if (task.was_weak && !is_mutant(TransactionMutant::kPassesConvertedRequests)) client.weak_writes += change;
  } else {
    (task.writes() ? client.weak_writes : client.weak_reads) += change;
    replica_has_forwarded_ |= !shards_.held_elsewhere(task.shard);
  }
  if (!client.has_calls()) client.called_node.reset();
  return client;
}

void SessionTracker::call_answered(const Task& task, unsigned node, const Clock& shown) {
  if (task.is_internal()) return;
  seen_elsewhere_[task.shard].merge(shown);
  Client& client = clients_[ClientShard(task)];
  if (task.level() == Level::kStrong) {
    note_strong_answer(client, task.shard, shown);
  } else if (task.writes()) {
    if (Shard* const shard = shards_.find(task.shard); shard != nullptr && shard->quorums() != nullptr)
      shard->quorums()->note_forwarded_write(task.consistency.write);
    client.unsettled.merge(shown);
    client.unsettled.set(shards_.peek(task.shard).log(), 0);
    // A write with a larger W may be answered after a later one.
    if (client.last_writer != node || !client.last_write.covers(shown)) client.last_write = shown;
    client.last_writer = node;
  }
}

void SessionTracker::note_strong_answer(Client& client, ShardId shard, const Clock& shown) {
  client.raft_index = std::max(client.raft_index, shown[shards_.peek(shard).log()]);
  client.raft_index_ms = host_.turn.monotonic_now_ms();
  if (shown.covers(client.unsettled)) client.unsettled.clear();
}

void SessionTracker::grouped_call_sent(const ClientShard& key, uint64_t id, bool writes) {
  Client& client = clients_[key];
  ++client.strong_calls;
  if (writes) client.last_write_call = id;
}

void SessionTracker::grouped_call_answered(const ClientShard& key, const Clock& shown) {
  seen_elsewhere_[key.shard].merge(shown);
  Client& client = clients_[key];
  --client.strong_calls;
  if (!client.has_calls()) client.called_node.reset();
  note_strong_answer(client, key.shard, shown);
}

void SessionTracker::transaction_ended(const ClientShard& key, const Dot& position, bool may_have_swapped) {
  if (shards_.find(key.shard) == nullptr) return;
  if (ShardQuorums* const quorums = shards_[key.shard].quorums(); quorums != nullptr && may_have_swapped)
    quorums->notice().expect_swap(position.number);
  seen_elsewhere_[key.shard].merge({position});
  Client& client = clients_[key];
  client.raft_index = std::max(client.raft_index, position.number);
  client.raft_index_ms = host_.turn.monotonic_now_ms();
}

void SessionTracker::wrote_blindly(const Task& task, const Dot& dot) {
  Client& client = clients_[ClientShard(task)];
  if (std::exchange(client.last_writer, std::nullopt)) client.last_write.clear();
  for (Clock* const clock : {&seen_elsewhere_[task.shard], &client.unsettled, &client.last_write})
    clock->set(dot.log, dot.number);
}

void SessionTracker::forget_shard(ShardId shard) {
  seen_elsewhere_.erase(shard);
  absl::erase_if(clients_, [shard](const auto& client) { return client.first.shard == shard; });
}

void SessionTracker::client_closed(uint64_t client) {
  for (const auto& shard : shards_) closed_.emplace_back(client, shard->id());
}

void SessionTracker::forget_closed(const ClientQueues& queues) {
  std::erase_if(closed_, [&](const ClientShard& key) {
    if (queues.contains(key) || has_unanswered(key, kAnyUnanswered & ~kStrongHere)) return false;
    clients_.erase(key);
    return true;
  });
  for (auto& [shard, clock] : seen_elsewhere_) clock = shards_[shard].clocks().without_retired_writers(clock);
}

}  // namespace capstan
