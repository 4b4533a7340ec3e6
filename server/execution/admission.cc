#include "server/execution/admission.h"

#include <utility>

#include "base/identity_tag.h"
#include "base/mutant.h"
#include "base/wall_clock_control.h"
#include "quorum/quorums/token.h"
#include "server/commands/data/keys/siblings.h"
#include "server/execution/consistency_rules.h"
#include "server/execution/reads/max_age.h"
#include "server/execution/task_keys.h"
#include "server/shard/commands/min_replicas.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/table/command_info.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

using VerdictKind = Admission::Verdict::Kind;

constexpr std::string_view kNotRecentError = "STALE this replica has not seen what AFTER, MAXAGE or SESSION ask for";

Admission::Verdict refused(std::string_view error) { return {VerdictKind::kRefuse, std::string(error)}; }

std::string no_replica_error(ShardId shard) {
  return "CLUSTERDOWN no replica of shard " + std::to_string(shard) + " can be reached";
}

std::string no_leader_error(ShardId shard) { return "CLUSTERDOWN no leader for shard " + std::to_string(shard); }

bool uses_quorums(const BasicConsistency& consistency) {
  return consistency.level == Level::kEventual || consistency.write.is_set() || consistency.read.is_set();
}

// An assignment reads no quorum, so it would act on a state without the writes that were acknowledged in this replica's
// place.
bool awaits_resumption(const BasicConsistency& consistency, Shard& shard) {
  return consistency.level == Level::kEventual && shard.quorums() != nullptr && shard.quorums()->holds_back_commands();
}

bool is_weak_quorum_write(const BasicConsistency& consistency) {
  return consistency.write.is_set() && consistency.level != Level::kStrong;
}

// Whether a write that reads no quorum of its own may be evaluated without a look at its keys.
bool takes_write_at_once(const BasicConsistency& consistency, Shard& shard) {
  ShardQuorums& quorums = *shard.quorums();
  if (!quorums.possible_acknowledgements(consistency.write, consistency.level).met()) return false;
  return consistency.level == Level::kStrong ||
         (quorums.strong_lag().last_entry() == 0 && !quorums.knows_that_it_lags());
}

// Such a task has to end, because a refusal would say that it has had no effect.
bool may_have_begun(const Task& task) {
  return task.is_internal() || task.state || task.ticket.is_lost || task.spanning->decided;
}

// A client that names a TIMEOUT wants to wait. The server repeats a task without a time of arrival itself, and relies
// on its wait. A run returns its commands, which are then judged one by one.
bool fails_without_majority(const Task& task) {
  return task.consistency.has_default_timeout && task.arrived_ms != 0 && !task.remote && !task.is_run() &&
         !task.has_blocked() && !may_have_begun(task);
}

// Returns the error for a write that cannot meet its W.
std::optional<std::string> refusal_for_write_quorum(const Task& task, Shard& shard) {
  const Quorum& write = task.consistency.write;
  if (!write.is_set() || may_have_begun(task) || is_mutant(QuorumWriteMutant::kRunsWithoutQuorum)) return std::nullopt;
  const QuorumTally possible = shard.clustered() ? shard.quorums()->possible_acknowledgements(write, task.level())
                                                 : QuorumTally{1, write.needed(1)};
  if (possible.met()) return std::nullopt;
  if (shard.clustered()) shard.quorums()->count_failure();
  return write_quorum_error(possible);
}

// Scans name no keys, SORT has patterns, and a script may use any key.
bool uses_only_named_keys(const CommandSpec& spec) {
  return spec.scope != Scope::kEveryShard && (spec.flags & kScripting) == 0 && !spec.is(kUsesOtherDatabase) &&
         !spec.key_use.contains('?') &&
         ((spec.flags & kWrite) == 0 || (has_keys(spec) && (spec.flags & kChangeFeed) == 0));
}

consensus::Index last_strong_entry_for(const Task& task, StrongLag& lag) {
  const consensus::Index last = lag.last_entry();
  if (last == 0 || is_mutant(QuorumWriteMutant::kIgnoresHeldEntries)) return 0;
  const TaskKeys keys = TaskKeys::of(task);
  if (keys.uses_all_keys) return last;
  consensus::Index entry = 0;
  for (const uint64_t hash : keys.hashes) entry = std::max(entry, lag.last_entry_for(hash));
  return entry;
}

// R, AFTER, MAXAGE, SESSION and WATCH all need a replica's state.
bool is_blind(const Task& task) {
  bool blind =
      task.writes() && task.consistency.is_basic() && !task.consistency.read.is_set() && task.watched_keys().empty();
  task.for_each_command([&blind](const CommandSpec& spec, Database, auto words) {
    blind &= is_blind_write(spec, words) || (spec.flags & kPubsub) != 0;
  });
  return blind;
}

// min-replicas-to-write. The target of a split has a new log, so only shard 0 tells a node without a replica whether
// the cluster's data is old.
bool refuses_blind_writes(const Shard& shard, const ShardSet& shards, const Settings& settings) {
  const cluster::ShardPlacement* const first = shards.placement_of(0);
  const bool is_new = first != nullptr && generation_of(first->log.value) >= Generation::kMinReplicas;
  return shard.lacks_min_replicas() && (is_new || settings.min_replicas.enforces_on_old_data);
}

bool has_applied_token(const Task& task, const Shard& shard) {
  if (task.consistency.after.empty()) return true;
  const std::optional<Clock> clock = token_clock(task.consistency.after, shard.id());
  return clock && shard.clocks().has_applied(*clock);
}

// A Raft entry that named the leader's backlog would hold up all later entries, so the task waits outside the log. Work
// in slices goes on, because it holds locks.
bool waits_for_backlog(const Task& task, const Shard& shard) {
  return shard.replica().leads_with_backlog() && (!task.state || task.has_blocked()) &&
         depends_on_unsettled_writes(task, shard) && !is_mutant(BacklogMutant::kProposesBacklog);
}

// Commands other than WAITSETTLED go on without writes that are lost for good.
bool settles_lost_writes(const Task& task, Shard& shard) {
  return task.awaits_settling() && task.freshness.seen &&
         !shard.keyspace().meta().applied().covers(*task.freshness.seen);
}

// The context of a RESOLVE may come from a replica that is ahead of this one.
bool has_applied_contexts(const Task& task, const Shard& shard, const Router& router) {
  bool applied = true;
  task.for_each_command([&](const CommandSpec& spec, Database, std::span<const std::string_view> words) {
    const std::optional<Clock> context = required_clock(spec, words, router.table().epoch());
    applied &= !context || shard.clocks().has_applied(*context);
  });
  return applied;
}

}  // namespace

std::string read_quorum_error(const QuorumTally& tally) {
  return "NOREPLICAS " + std::to_string(tally.count) + " of " + std::to_string(tally.needed) +
         " replicas can answer the read";
}

std::string write_quorum_error(const QuorumTally& tally) {
  return "NOREPLICAS " + std::to_string(tally.count) + " of " + std::to_string(tally.needed) +
         " replicas can take the write; it was not applied";
}

bool Admission::admits_at_once(Shard& shard, const BasicConsistency& consistency, const CommandSpec& spec,
                               uint64_t client) const {
  if (consistency.read.is_set() || !shard.serves(consistency.level) || spec.is(kResolvesSiblings)) return false;
  if (consistency.level != Level::kStrong && (spec.flags & kBlocking) != 0) return false;
  if (consistency.level == Level::kStrong && shard.replica().leads_with_backlog()) return false;
  if (wall_clock_is_unchecked) return false;
  if (consistency.level == Level::kLocal && sessions_.expects_commit(shard, client)) return false;
  if (awaits_resumption(consistency, shard)) return false;
  if (uses_quorums(consistency) && shard.quorums() == nullptr) return false;
  if (consistency.write.is_set() && !takes_write_at_once(consistency, shard)) return false;
  return sessions_.may_run_here(shard, client, consistency, spec.flags);
}

Admission::Verdict Admission::check(Task& task) {
  Shard& shard = shards_[task.shard];
  if (!shard.clustered()) {
    if (const std::optional<std::string> error = refusal_for_write_quorum(task, shard)) return refused(*error);
    return has_applied_token(task, shard) ? Verdict{} : refused(kNotRecentError);
  }
  if (task.level() != Level::kStrong) {
    if (task.as<OwnedArguments>() && may_block(*task.spec, task.words())) {
      return refused("ERR a command that waits for elements needs the level STRONG where a shard has several replicas");
    }
    if (!task.remote && shards_.placement() == nullptr && !shard.replica().exists()) {
      return refused("CLUSTERDOWN bootstrap incomplete: all nodes of a new cluster must connect once");
    }
  } else if (const std::optional<ShardId> lost = timeouts_.find_unreachable(task);
             lost && fails_without_majority(task)) {
    return refused(no_leader_error(*lost));
  }
  if (uses_quorums(task.consistency) && shard.quorums() == nullptr) return wait_or_forward(task);
  if (!shard.serves(task.level())) return check_without_replica(task, shard);
  if (const std::optional<std::string> error = refusal_for_write_quorum(task, shard)) return refused(*error);
  begin_read(task);
  if (awaits_resumption(task.consistency, shard)) return {VerdictKind::kWait};
  if (!recent_enough(task, shard) || waits_for_backlog(task, shard)) return wait_or_forward(task);
  if (settles_lost_writes(task, shard)) return refused(kLostWritesError);
  Verdict verdict = task.freshness.read_ticket ? check_read_quorum(task, shard) : Verdict{};
  if (verdict.kind == VerdictKind::kRun && awaits_strong_entry(task, shard)) verdict.kind = VerdictKind::kWait;
  return verdict;
}

// A leader that does not serve yet keeps its tasks, so that later ones cannot overtake them.
bool Admission::must_forward(const Task& task) const {
  if (!host_.turn.settings().cluster) return false;
  return !(task.level() == Level::kStrong ? shards_.leads(task.shard) : shards_[task.shard].serves(task.level()));
}

Admission::Verdict Admission::wait_or_forward(const Task& task) const {
  return {must_forward(task) ? VerdictKind::kForward : VerdictKind::kWait};
}

Admission::Verdict Admission::check_without_replica(Task& task, Shard& shard) const {
  // Another leader or a state transfer may replace what a long read has collected.
  task.restart_long_read();
  task.freshness.read_ticket = {};
  if (task.freshness.before_write.reads_for_lag) task.consistency.read = {};
  task.freshness.before_write = {};
  if (task.level() == Level::kStrong || task.remote) return wait_or_forward(task);
  const bool eventual = task.level() == Level::kEventual;
  // While this replica catches up, weak commands go to the nearest other one, except LOCAL change feed commands.
  if (shard.coordinates()) {
    if (eventual ||
        ((task.flags() & kChangeFeed) == 0 && shards_.placement() != nullptr && forwarder_.nearest_replica(task.shard)))
      return wait_or_forward(task);
    if (shard.replica().is_loading()) return {VerdictKind::kWait};
    return refused("STALE this replica has not caught up since its start");
  }
  if (shard.quorums()->blind_writes() != nullptr && is_blind(task)) {
    if (refuses_blind_writes(shard, shards_, host_.turn.settings())) return refused(kNoReplicasError);
    if (const std::optional<std::string> error = refusal_for_write_quorum(task, shard)) return refused(*error);
    return shard.quorums()->notice().read_only()
               ? refused("READONLY You can't write against a standby, or during a restore.")
               : Verdict{VerdictKind::kWriteBlindly};
  }
  return eventual && shard.quorums()->all_homes_down() ? refused(no_replica_error(task.shard)) : wait_or_forward(task);
}

bool Admission::recent_enough(Task& task, Shard& shard) const {
  if (!task.remote && !sessions_.may_run_here(shard, task.reply_to.client, task.consistency, task.flags()))
    return false;
  // This wait ends in a stale reply, and never in a timeout.
  if (task.level() == Level::kLocal && !task.remote && sessions_.expects_commit(shard, task.reply_to.client) &&
      timeouts_.stalled_ms(task) < task.deadline.timeout_ms)
    return false;
  if (!has_applied_token(task, shard) || !has_applied_contexts(task, shard, host_.turn.router())) return false;
  if (task.consistency.max_age_ms >= 0 && !meets_max_age(task, shard)) return false;
  if (!sessions_.fix_session(task)) return false;
  return !task.freshness.seen || SessionTracker::has_caught_up(shard, *task.freshness.seen);
}

// Decides what a weak write with W above 1 waits for. STRONG writes that arrive later do not delay it.
void Admission::prepare_write(Task& task, Shard& shard) {
  FreshnessPart::BeforeWrite& before = task.freshness.before_write;
  BasicConsistency& consistency = task.consistency;
  ShardQuorums& quorums = *shard.quorums();
  before.patience_ends_ms =
      host_.turn.monotonic_now_ms() + std::min(StrongLag::kPatienceMs, consistency.timeout_ms / 2);
  before.strong_entry = last_strong_entry_for(task, quorums.strong_lag());
  if (consistency.read.is_set()) {
    before.skips_read = consistency.read_use == ReadUse::kOptional &&
                        (quorums.coordinator().has_read_after(before.queued_ms, consistency.read) ||
                         is_mutant(QuorumWriteMutant::kReadsNothing));
  } else if (quorums.knows_that_it_lags() && !is_mutant(QuorumWriteMutant::kIgnoresLag)) {
    consistency.read = ConsistencyRules(host_.turn, shards_)
                           .quorum_before_write(consistency.write, host_.turn.settings().eventual_read_quorum);
    before.reads_for_lag = true;
  }
}

bool Admission::awaits_strong_entry(const Task& task, const Shard& shard) const {
  const FreshnessPart::BeforeWrite& before = task.freshness.before_write;
  return before.strong_entry != 0 && before.strong_entry > shard.replica().applied_index() &&
         host_.turn.monotonic_now_ms() < before.patience_ends_ms;
}

// A removal or test waits like a read while enough replicas answer, because only this replica is then behind. It also
// waits while it could not be acknowledged anyway, so that it fails without an effect.
bool Admission::gives_up_read(const Task& task, Shard& shard, QuorumStatus::State state) const {
  const FreshnessPart::BeforeWrite& before = task.freshness.before_write;
  if (task.consistency.read_use != ReadUse::kOptional && !before.reads_for_lag) return false;
  ShardQuorums& quorums = *shard.quorums();
  if (before.reads_for_lag && host_.turn.monotonic_now_ms() >= before.patience_ends_ms) {
    quorums.strong_lag().note_long_lag();
    return true;
  }
  if (state != QuorumStatus::State::kWaiting) return state == QuorumStatus::State::kUnreachable;
  return !quorums.coordinator().expects_answers(task.freshness.read_ticket, task.consistency.read) &&
         quorums.expects_acknowledgements(task.consistency.write, task.level());
}

void Admission::begin_read(Task& task) {
  const bool is_new_write = is_weak_quorum_write(task.consistency) && task.freshness.before_write.patience_ends_ms == 0;
  if (!is_new_write && !task.consistency.read.is_set()) return;
  Shard& shard = shards_[task.shard];
  if (shard.quorums() == nullptr || !shard.serves(task.level())) return;
  if (is_new_write) prepare_write(task, shard);
  if (!task.consistency.read.is_set() || task.freshness.before_write.skips_read) return;
  const DatabaseMap map = shard.database_map(task.level());
  if (std::exchange(task.freshness.probed_databases, map) == map && task.freshness.read_ticket) return;
  keys_.clear();
  bool names_all_keys = task.watched_keys().empty();
  task.for_each_command([&](const CommandSpec& spec, Database database, std::span<const std::string_view> words) {
    names_all_keys &= uses_only_named_keys(spec);
    for_each_key(spec, words, [&](size_t i) { keys_.push_back({map.stored(database), words[i]}); });
  });
  if (!names_all_keys) keys_.clear();
  task.freshness.read_ticket = shard.quorums()->begin_read(keys_);
}

Admission::Verdict Admission::check_read_quorum(Task& task, Shard& shard) {
  const QuorumStatus status =
      shard.quorums()->coordinator().check_read(task.freshness.read_ticket, task.consistency.read);
  if (gives_up_read(task, shard, status.state)) {
    task.freshness.read_ticket = {};
    task.freshness.before_write.skips_read = true;
    return {};
  }
  if (status.state == QuorumStatus::State::kMet) return {};
  task.restart_long_read();  // a long read must not keep its key locked while it waits
  if (status.state == QuorumStatus::State::kWaiting) {
    // The records that the read needs may be minutes away.
    constexpr int64_t kPatienceMs = 20;
    const bool gives_way = shard.replica().fetches_history() && task.level() == Level::kEventual && !task.remote &&
                           !task.writes() && timeouts_.stalled_ms(task) >= kPatienceMs;
    return gives_way ? Verdict{VerdictKind::kForward} : wait_or_forward(task);
  }
  shard.quorums()->count_failure();
  return refused(read_quorum_error(status.tally) + "; the others are down or still catching up after a crash");
}

bool Admission::lacks_replica(const Task& task) const {
  if (task.forwarded) return true;  // another node has refused it
  if (!shards_[task.shard].clustered() || shards_[task.shard].serves(task.level())) return false;
  if (shards_.placement() == nullptr) return true;
  return !(task.level() == Level::kStrong ? shards_.leader_elsewhere(task.shard)
                                          : forwarder_.nearest_replica(task.shard));
}

std::string Admission::timeout_error(Task& task, bool is_overloaded) const {
  Shard& shard = shards_[task.shard];
  if (task.freshness.read_ticket) {
    const QuorumStatus status =
        shard.quorums()->coordinator().check_read(task.freshness.read_ticket, task.consistency.read);
    if (status.state != QuorumStatus::State::kMet) {
      shard.quorums()->count_failure();
      return status.tally.met() ? "STALE this replica has not applied the latest STRONG writes yet"
                                : read_quorum_error(status.tally);
    }
  }
  if (shard.serves(task.level()) && !has_applied_contexts(task, shard, host_.turn.router()))
    return "STALE this replica has not seen the siblings that the context names";
  if (task.level() == Level::kStrong) {
    const bool led = shards_.leads(task.shard) || shards_.leader_elsewhere(task.shard);
    const Consistency& asked = task.consistency;
    if (led && (!asked.after.empty() || asked.session || asked.max_age_ms >= 0)) return std::string(kNotRecentError);
    if (!led) return no_leader_error(task.shard);
    const std::string name = "shard " + std::to_string(task.shard);
    if (waits_for_backlog(task, shard))
      return "CLUSTERDOWN the command needs weak writes that have not reached a majority of " + name + " yet";
    if (is_overloaded) return "OVERLOADED earlier writes wait for memory or the disk";
    return "CLUSTERDOWN the leader of " + name + " could not run the command in time";
  }
  const bool local = shard.serves(task.level());
  if (!local && (shards_.placement() == nullptr || !forwarder_.nearest_replica(task.shard)))
    return no_replica_error(task.shard);
  if (!task.consistency.is_basic()) return std::string(kNotRecentError);
  if (!local) return "STALE no replica of shard " + std::to_string(task.shard) + " could answer in time";
  return "STALE this replica has not seen this connection's earlier commands yet";
}

}  // namespace capstan
