#include "server/shard/quorums/home_replica.h"

#include <algorithm>
#include <utility>

#include "base/mutant.h"
#include "server/process/log.h"
#include "server/shard/commands/key_digests.h"

namespace capstan {

HomeReplica::HomeReplica(Shard& shard, GroupMember& member, lmdb_store::Journal& journal, const QuorumLinks& links,
                         const QuorumSettings& settings, LossMarker marker, uint64_t incarnation)
    : shard_(shard),
      member_(member),
      journal_(journal),
      links_(links),
      settings_(settings),
      coordinator_(links.nodes, *this, incarnation),
      responder_(links.nodes, *this),
      retirement_(
          links.nodes, [this](NodeIndex node, uint64_t poll, LogId log) { links_.send(node, "poll", poll, log.value); },
          incarnation),
      fetching_(links.nodes.homes()),
      marker_(std::move(marker)),
      recovering_(marker_.is_set()) {
  member_.writers().set_retirement_check([this](LogId log) { return retirement_.may_retire(log, now_ms_); });
}

// ---- the replica as the state machines see it

ReplicaState HomeReplica::state() const {
  if (!serves_weak_levels(member_.recovery())) return ReplicaState::kTransferring;
  return recovering() ? ReplicaState::kRecovering : ReplicaState::kComplete;
}

// In a state transfer, the clock from before it.
Clock HomeReplica::applied() const {
  return member_.retired_writers().shorten(shard_.keyspace().meta().clock_to_store());
}

bool HomeReplica::covers_own_writes() const {
  const LogId own = member_.writers().identity().log;
  return is_whole(member_.recovery()) ||
         (shard_.keyspace().meta().rebuilding() && applied()[own] == member_.writers().held()[own]);
}

// A serving leader has applied every entry that it acknowledged. A follower needs its leader's commit index from after
// that time, which covers earlier terms only once it is of the leader's own. The leader may be deposed, but then the
// new one has not counted on this replica.
Clock HomeReplica::raft_tail(int64_t time_ms) const {
  const consensus::Group& group = member_.group();
  const consensus::Index last = group.log().last();
  if (last <= member_.applied() || member_.serves()) return {};
  const bool is_current = member_.current_since((time_ms + 1) * consensus::kMillisecond) &&
                          group.log().term_at(member_.applied()) == group.term();
  return is_current ? Clock() : Clock{{member_.log(), last}};
}

bool HomeReplica::reaches_voters() const {
  return member_.group().configuration().has_majority([this](consensus::PeerId peer) {
    const std::optional<NodeIndex> node = links_.nodes.find(member_.node_of(peer));
    return !node || !links_.nodes.down(*node);
  });
}

std::optional<uint64_t> HomeReplica::digest(Database database, std::string_view key) {
  return shard_.digests().applied(KeyRef(database, key));
}

bool HomeReplica::prepare_acknowledgement() {
  acknowledged_ms_ = now_ms_;
  acknowledged_position_ = journal_.end();
  return settings_.sync_always || marker_.set_in_background(now_ms_);
}

// Writers' records may depend on Raft entries, and there may be no leader to send those.
void HomeReplica::catch_up_from(NodeIndex node) {
  if (fetching_[node] || member_.recovery() == RecoveryState::kTransferring) return;
  fetching_[node] = true;
  member_.writers().request_missing(links_.nodes.name(node));
  links_.send(node, "fetch", member_.group().commit());
}

void HomeReplica::send(NodeIndex node, ProbeReply reply) {
  const bool durable = !settings_.sync_always || journal_.synced() >= acknowledged_position_;
  if (durable && unsynced_replies_.empty()) return links_.send(node, "reply", reply);
  unsynced_replies_.push_back({acknowledged_position_, node, std::move(reply)});
}

// ---- hints

HintSender::Backlog HomeReplica::backlog() const {
  return {is_whole(member_.recovery()) ? coordinator_.last_round() : 0, applied(), member_.writers().settled()};
}

RecordRun HomeReplica::read(Dot first, uint64_t max_bytes) {
  RecordRun run{first};
  member_.writers().read_records(first.log, first.number, max_bytes,
                                 [&run](std::string_view record) { run.records.emplace_back(record); });
  return run;
}

// A retired writer's log takes no more records.
HomePosition HomeReplica::position_for(const Clock& offered) const {
  HomePosition position;
  for (const Dot& end : offered) {
    const bool retired = member_.retired_writers().contains(end.log);
    position.held.set(end.log, retired ? end.number : member_.writers().held()[end.log]);
    position.settled.set(end.log, retired ? end.number : member_.writers().settled()[end.log]);
  }
  return position;
}

// ---- messages

void HomeReplica::receive(NodeIndex from, std::string_view kind, WordReader& in) {
  if (links_.nodes.is_home(from)) return receive_from_home(from, kind, in);
  if (kind == "ping") {
    links_.send(from, "pong");
  } else if (kind == "offer") {
    const auto offered = in.value<Clock>();
    if (in.ok()) links_.send(from, "position", position_for(offered));
  } else if (kind == "absent") {
    const auto poll = in.number<uint64_t>();
    const LogId log{in.number<uint64_t>()};
    if (in.ok()) retirement_.receive_absent(from, poll, log);
  }
}

void HomeReplica::receive_from_home(NodeIndex from, std::string_view kind, WordReader& in) {
  if (kind == "probe") {
    auto probe = in.value<Probe>();
    if (in.ok()) responder_.receive(from, std::move(probe));
  } else if (kind == "reply") {
    const auto reply = in.value<ProbeReply>();
    if (in.ok()) coordinator_.receive(from, reply);
  } else if (kind == "fetch") {
    const auto commit = in.number<consensus::Index>();
    if (in.ok() && member_.recovery() != RecoveryState::kTransferring)
      member_.send_committed(links_.nodes.name(from), commit);
    links_.send(from, "fetched");
  } else if (kind == "fetched") {
    fetching_[from] = false;
  } else if (kind == "awaited") {
    const auto unknown = in.value<Clock>();
    if (in.ok()) member_.writers().note_awaited(unknown);
  }
}

void HomeReplica::link_changed(NodeIndex node) {
  retirement_.link_changed();
  if (!links_.nodes.is_home(node)) return;
  fetching_[node] = false;
  coordinator_.link_changed(node);
  responder_.link_changed(node);
}

void HomeReplica::nodes_changed(const PreferenceList& before) {
  retirement_.link_changed();
  fetching_.assign(links_.nodes.homes(), false);
  unsynced_replies_.clear();  // their coordinators probe again
  coordinator_.nodes_changed();
  responder_.nodes_changed(before, links_.nodes);
}

// ---- the loop

void HomeReplica::flush(int64_t now_ms) {
  now_ms_ = now_ms;
  follow_transfer();
  maintain_marker();
  strong_lag_.forget_applied();
  report_unknown_logs();
  responder_.flush(now_ms);
  coordinator_.track_freshness(now_ms);
  coordinator_.flush(now_ms);
  for (; !unsynced_replies_.empty() && synced_to(unsynced_replies_.front().position); unsynced_replies_.pop_front()) {
    links_.send(unsynced_replies_.front().to, "reply", unsynced_replies_.front().reply);
  }
}

int64_t HomeReplica::deadline_ms() const {
  const int64_t poll_ms = marker_.is_being_set() ? now_ms_ + 1 : INT64_MAX;
  return std::min({coordinator_.deadline_ms(), responder_.deadline_ms(), poll_ms});
}

// A log may have been lost before any other replica got a record of it. Sessions wait for such a log until the leader
// retires it, so the leader must hear of it. Records that are merely on their way get one interval to arrive.
void HomeReplica::report_unknown_logs() {
  constexpr int64_t kIntervalMs = 500;
  if (now_ms_ < next_report_ms_) return;
  next_report_ms_ = now_ms_ + kIntervalMs;
  Clock unknown;
  for (const Dot& end : std::exchange(awaited_earlier_, std::exchange(awaited_, {}))) {
    const bool known =
        end.log.agreed() || member_.writers().held()[end.log] != 0 || member_.retired_writers().contains(end.log);
    if (!known) unknown.set(end.log, end.number);
  }
  const std::optional<NodeIndex> leader = links_.nodes.find(member_.leader());
  if (unknown.empty() || !leader) return;
  if (*leader == links_.nodes.self()) return member_.writers().note_awaited(unknown);
  links_.send(*leader, "awaited", unknown);
}

// A replica that is cut off from the voters would learn nothing of their writes from a read.
bool HomeReplica::knows_that_it_lags() {
  return strong_lag_.is_worth_reading(recovering_ || (strong_lag_.misses_entries() && reaches_voters()));
}

void HomeReplica::note_write_in_its_place() {
  if (links_.nodes.spans_data_centres()) resumption_ = Resumption();
}

void HomeReplica::follow_transfer() {
  constexpr int64_t kPatienceMs = 1000;
  if (!links_.nodes.spans_data_centres() || is_mutant(RebuildMutant::kCountsAtOnce)) return resumption_.reset();
  if (member_.recovery() == RecoveryState::kTransferring || member_.recovery() == RecoveryState::kGivingWay) {
    resumption_ = Resumption();
  } else if (resumption_ && !resumption_->ticket) {
    if (state() != ReplicaState::kTransferring)
      resumption_ = Resumption{coordinator_.begin_read({}), now_ms_ + kPatienceMs};
  } else if (resumption_ && coordinator_.includes_responsive_replicas(resumption_->ticket)) {
    resumption_.reset();
  }
}

void HomeReplica::maintain_marker() {
  // The next write waits for two syncs once the marker is gone, so a slow disk keeps it longer.
  constexpr int64_t kLeastIdleMs = 1000, kIdleSyncs = 100;
  const int64_t idle_ms = std::max(kLeastIdleMs, kIdleSyncs * journal_.last_sync_ns() / 1'000'000);
  if (marker_.is_being_set()) acknowledged_ms_ = now_ms_;
  marker_.poll(now_ms_);
  // A start must know that this replica lacks writes.
  if (is_resuming()) marker_.set_in_background(now_ms_);
  if (recovering_) {
    const uint32_t write_quorum = std::max(settings_.write.needed(links_.nodes.replicas()), 2u);
    if (!is_whole(member_.recovery()) || !coordinator_.has_recovered(write_quorum)) return;
    recovering_ = false;
    acknowledged_position_ = journal_.end();
    log_info("shard " + std::to_string(links_.shard) + ": this replica has caught up and counts towards read quorums");
  }
  if (is_resuming()) return;
  if (marker_.is_set() && now_ms_ - acknowledged_ms_ >= idle_ms && synced_to(acknowledged_position_)) marker_.clear();
}

// Requests the sync if it is still needed.
bool HomeReplica::synced_to(lmdb_store::Position position) {
  if (journal_.synced() >= position) return true;
  if (sync_requested_ < position && journal_.written() >= position) {
    sync_requested_ = journal_.written();
    journal_.request_sync();
  }
  return false;
}

void HomeReplica::close() {
  marker_.finish_setting();
  if (!recovering_ && !is_resuming()) marker_.clear();
}

}  // namespace capstan
