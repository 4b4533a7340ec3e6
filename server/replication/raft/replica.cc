#include "server/replication/raft/replica.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "server/replication/raft/vote_file.h"

namespace capstan {

using consensus::Index;
using consensus::Ready;
using consensus::Time;
using lmdb_store::Journal;

namespace {

// Of the journal's room, what is left for terms, votes and the group's own entries, which have to be written whatever
// comes: a hand-over is a few of them.
constexpr uint64_t kSpareRoom = 64 * 1024;
// What an entry takes besides its record: index, term, and the configuration of a change.
constexpr uint64_t kEntryOverhead = 64;
// The usual size of a record without an effect. A larger one takes from the spare room.
constexpr size_t kEmptyRecordBytes = 256;

}  // namespace

Replica::Replica(ShardId shard, const consensus::Options& options, Services services, consensus::Recovered recovered,
                 lmdb_store::Position first_unapplied, uint64_t seed, Time now)
    : shard_(shard),
      services_(std::move(services)),
      election_timeout_(options.election_timeout_max),
      disk_stall_(options.disk_stall),
      applied_(recovered.applied),
      journaled_commit_(recovered.applied),
      owes_log_base_(recovered.replaced || recovered.log.last_term() > recovered.hard_state.term),
      owes_hard_state_(services_.vote_file && services_.vote_file->restore(recovered.hard_state)),
      led_at_(now),
      group_(options, *this, std::move(recovered), seed, now),
      repeats_(services_.journal, services_.pinned_bytes) {
  note_unapplied(applied_ + 1, group_.log().last(), first_unapplied);
  consider_leading(now);
}

// Entries that take the place of others make these void.
void Replica::note_unapplied(Index first, Index last, lmdb_store::Position position) {
  while (!unapplied_.empty() && unapplied_.back().first >= first) unapplied_.pop_back();
  if (!unapplied_.empty()) unapplied_.back().last = std::min(unapplied_.back().last, first - 1);
  if (first <= last) unapplied_.push_back({first, last, position});
}

bool Replica::reserve(size_t record_bytes, uint64_t spare, bool waits) {
  Journal& journal = services_.journal;
  const uint64_t cost = journal.entry_cost(record_bytes + kEntryOverhead);
  // Only what is certain counts: a Ready that was taken has to be written, whether the disk has space then or not.
  const uint64_t needed = journal.promised() + cost + spare;
  // A large entry may need more segments than are prepared ahead.
  const auto grow = [&] {
    return waits ? journal.reserve(needed).ok() : cost > journal.segment_room() && journal.try_reserve(needed);
  };
  if (journal.room() < needed && !grow()) return false;
  promised_ += cost;
  journal.promise(cost);
  return true;
}

bool Replica::holds_context_of(Index index, std::string_view record) {
  // Entries without an effect are of this size, and a new leader needs one.
  constexpr size_t kSmall = 64;
  const uint64_t spare = record.size() <= kSmall ? kSpareRoom / 2 : kSpareRoom;
  if (!refuses_entries_ && !services_.holds_context_of(index, record)) return false;
  if (!refuses_entries_ && !waits_for_space() && reserve(record.size(), spare, false)) return true;
  awaited_room_ = services_.journal.entry_cost(record.size() + kEntryOverhead) + spare;
  return false;
}

// Keeps the gate closed in acknowledgements, or the leader would send the refused entries after every heartbeat.
void Replica::hold_back_leader(std::span<consensus::Message> messages) {
  Journal& journal = services_.journal;
  if (!refuses_entries_ && !waits_for_space() && journal.try_reserve(awaited_room_)) {
    awaited_room_ = 0;
    return;
  }
  for (consensus::Message& message : messages) {
    if (message.kind == consensus::MessageKind::kAppendReply && !message.rejected) message.gated = true;
  }
}

// The space of a disconnected or silent follower does not count, because commits then depend on the others.
void Replica::share_disk_state(std::span<consensus::Message> messages, Time now) {
  if (!group_.leads()) {
    low_disks_.clear();
    free_disks_.clear();
  }
  const auto has_space = [this, now](consensus::PeerId peer) {
    const consensus::Progress* const progress = group_.progress(peer);
    return peer == group_.self() || (!low_disks_.contains(peer) && !lost_peers_.contains(peer) && progress != nullptr &&
                                     now - progress->silent_since() < election_timeout_);
  };
  majority_lacks_space_ = !low_disks_.empty() && !group_.configuration().has_majority(has_space);
  for (consensus::Message& message : messages) {
    if (message.kind != consensus::MessageKind::kAppendReply) continue;
    const lmdb_store::DiskShare& space = services_.journal.space();
    message.low_disk = space.in_reserve;
    message.warming_up = services_.is_warming_up();
    if (space.free_bytes < space.reserve_bytes) message.free_disk = std::max<uint64_t>(space.free_bytes, 1);
  }
}

uint64_t Replica::followers_free_bytes() const {
  const auto has_reserve = [this](consensus::PeerId peer) {
    return !free_disks_.contains(peer) && !lost_peers_.contains(peer);
  };
  uint64_t least = UINT64_MAX;
  if (free_disks_.empty() || group_.configuration().has_majority(has_reserve)) return least;
  for (const auto& [peer, bytes] : free_disks_) {
    if (!lost_peers_.contains(peer) && group_.progress(peer) != nullptr) least = std::min(least, bytes);
  }
  return least;
}

bool Replica::reserve_empty_record() { return reserve(kEmptyRecordBytes, kSpareRoom / 4, true); }

// A leader that lacks space tries to hand over again and again, which must not use up what is left.
std::optional<std::string> Replica::probe_record(Index index) {
  const Journal& journal = services_.journal;
  if (!services_.probe_record || journal.full() || journal.space().in_reserve) return std::nullopt;
  if (!reserve(kEmptyRecordBytes, kSpareRoom, false)) return std::nullopt;
  return services_.probe_record(index);
}

void Replica::receive(const consensus::Message& message, Time now) {
  if (owes_log_base_ && services_.journal.full()) return;
  if (message.term > group_.term()) awaited_room_ = 0;  // another leader may have other entries
  if (message.kind == consensus::MessageKind::kAppendReply) {
    low_disks_.erase(message.from);
    free_disks_.erase(message.from);
    warming_peers_.erase(message.from);
  }
  if (message.warming_up) warming_peers_.insert(message.from);
  lost_peers_.erase(message.from);
  if (message.low_disk) low_disks_.insert(message.from);
  if (message.free_disk != 0) free_disks_[message.from] = message.free_disk;
  if (is_last_resort_ && message.kind == consensus::MessageKind::kTimeoutNow) {
    asked_to_lead_at_ = now;
    consider_leading(now);
  }
  group_.receive(message, now);
}

void Replica::peer_lost(consensus::PeerId peer, Time now) {
  lost_peers_.insert(peer);
  group_.peer_lost(peer, now);
}

// This waits while the next journal segment is being prepared, because a refusal tells a client that the disk is full.
bool Replica::reserve_proposal(size_t bytes) { return reserve(bytes, kSpareRoom, !services_.journal.full()); }

std::optional<Index> Replica::propose(std::string_view record, Time now, const SharedBytes* shared) {
  if (!reserve_proposal(record.size())) return std::nullopt;
  return group_.propose(record, now, shared);
}

void Replica::consider_leading(Time now) {
  const Journal& journal = services_.journal;
  // Where all disks are full, somebody has to lead all the same, for those who read.
  constexpr Time kWithoutLeader = 2000 * consensus::kMillisecond;
  if (group_.leader() != consensus::kNoPeer) led_at_ = now;
  uint64_t enough = 2 * kSpareRoom;
  if (now - led_at_ > kWithoutLeader) enough = services_.vote_file ? 0 : kSpareRoom / 2;
  // A replica that could not serve at once, or whose disk hangs or is nearly full, refuses handovers and leaves the
  // first rounds of an election to the others. A leader with a nearly full disk hands over. One with a slow disk does
  // so only if the others' disks are quick.
  const Time head_start = 500 * consensus::kMillisecond + 4 * group_.round_trip();
  const bool is_unfit =
      group_.leads() ? journal.space().in_reserve : journal.disk_is_poor() || !ready_to_lead(group_.self());
  const bool stands_back = is_last_resort_ && !group_.leads() && asked_to_lead_at_ < now - head_start;
  const bool defers = (is_unfit || stands_back) && now - led_at_ < head_start;
  const auto keeps_up = [this](consensus::PeerId peer) {
    return peer != group_.self() && !warming_peers_.contains(peer) && !lost_peers_.contains(peer);
  };
  const bool holds_back_majority = is_bottleneck_ && group_.configuration().has_majority(keeps_up);
  group_.set_disk_is_slow(journal.disk_is_poor() || journal.last_sync_ns() > disk_stall_ || holds_back_majority);
  group_.set_willing(!retired_ && !defers && (!journal.full() || journal.room() >= enough), now);
}

void Replica::end_turn(Time now) {
  Journal& journal = services_.journal;
  consider_leading(now);
  if (owes_log_base_ && !reserve(0, 0, true)) return;
  owes_log_base_ = false;
  Ready ready = group_.take_ready(now);
  share_disk_state(ready.messages, now);
  if (awaited_room_ != 0) hold_back_leader(ready.messages);
  for (const consensus::Message& message : ready.messages) services_.send(message);
  if (ready.mark != 0 || owes_hard_state_) persist(ready);
  journal.redeem(std::exchange(promised_, 0));
  journal_commit(ready.commit);
  // Given to the journal before they are applied: a flush, which syncs it first, never covers what it may lose.
  apply_up_to(ready.commit);
  while (!unapplied_.empty() && unapplied_.front().last <= applied_) unapplied_.pop_front();
  if (applied_ >= ready.commit || group_.rebuilding()) repeat_unapplied();
}

void Replica::limit_log(uint64_t log_bytes, Time now) {
  // A majority may commit entries before this disk has them, and the log cannot drop them until it has.
  constexpr uint64_t kBlockSlackBytes = 1 << 20;
  const bool is_unsynced =
      group_.durable_index() < applied_ && group_.log().bytes() > log_bytes / 2 * 3 + kBlockSlackBytes;
  if (std::exchange(refuses_entries_, is_unsynced || lag_.is_full(log_bytes)) && !refuses_entries_)
    group_.gate_opened(now);
}

// Lagging followers take all that waits, and then nothing until they have applied as much. Proposed writes would time
// out meanwhile, so the others wait for their turn instead.
uint64_t Replica::proposal_room(uint64_t log_bytes) const {
  constexpr uint64_t kEntries = 2048;
  if (refuses_entries_) return 0;
  const auto keeps_up = [this](consensus::PeerId peer) { return !is_warming_up(peer) && !lost_peers_.contains(peer); };
  if (warming_peers_.empty() || group_.configuration().has_majority(keeps_up)) return log_bytes;
  const consensus::Log& log = group_.log();
  if (log.last() - group_.commit() >= kEntries) return 0;
  return std::min(log_bytes, kEntries * (log.bytes() / (log.last() - log.base() + 1) + 1));
}

// A replay goes in slices. Between them the node answers probes, and flushes save its progress.
void Replica::apply_up_to(Index commit) {
  constexpr Index kReplaySlice = 8192;
  constexpr uint64_t kReplaySliceBytes = 4 << 20;
  const Index first = applied_;
  has_more_to_apply_ = false;
  for (uint64_t bytes = 0; applied_ < commit && !group_.rebuilding(); bytes += group_.log().bytes_at(++applied_)) {
    const Index done = applied_ - first;
    has_more_to_apply_ = done < lag_.entries_to_replay() && (done >= kReplaySlice || bytes >= kReplaySliceBytes);
    if (has_more_to_apply_ || !services_.apply(applied_ + 1, group_.log().entry(applied_ + 1))) break;
  }
  lag_.update(group_, applied_);
}

// Entries have reserved their room, which includes a hard state. A hard state alone may find none.
void Replica::persist(Ready& ready) {
  owes_hard_state_ |= ready.hard_state.has_value();
  if (ready.mark != 0) unsaved_mark_ = ready.mark;
  if (ready.first_new == 0 && !ready.replaced && !reserve(0, services_.vote_file ? kSpareRoom / 4 : 0, true)) {
    if (unsaved_mark_ != 0 && services_.vote_file && services_.vote_file->save(group_.hard_state())) {
      unsynced_.push_back({0, std::exchange(unsaved_mark_, 0)});
    }
    return;
  }
  if (std::exchange(owes_hard_state_, false)) ready.hard_state = group_.hard_state();
  // A journal that cannot be written at all stops the node (Worker::make_durable).
  Journal& journal = services_.journal;
  const lmdb_store::Position begin = journal.end();
  const Result<> appended = append_ready(ready, group_.log(), shard_, journal);
  CHECK(appended.ok(), "the journal had room");
  if (ready.first_new != 0) note_unapplied(ready.first_new, ready.last_new, begin);
  if (unsaved_mark_ != 0) unsynced_.push_back({journal.end(), std::exchange(unsaved_mark_, 0)});
}

// Lets a replica that restarts alone apply what it had applied. The entry is written with the turn's batch, before the
// replies leave, and is synced only along with others: a power loss leaves a lower index, which is just as true.
bool Replica::journal_commit(Index commit) {
  if (commit <= journaled_commit_ || group_.rebuilding()) return false;
  Journal& journal = services_.journal;
  const uint64_t needed = journal.promised() + kSpareRoom / 2;
  const bool room = journal.room() >= needed || (!journal.full() && journal.try_reserve(needed));
  if (!room || !append_commit(commit, shard_, journal)) return false;
  journaled_commit_ = commit;
  return true;
}

void Replica::repeat_unapplied() {
  if (unapplied_.empty() || !repeats_.due(unapplied_.front().position)) return;
  Journal& journal = services_.journal;
  const consensus::Log& log = group_.log();
  const Index first = std::max(applied_ + 1, log.first());
  uint64_t cost = 0;
  for (Index index = first; index <= log.last(); ++index) {
    cost += journal.entry_cost(log.bytes_at(index) + kEntryOverhead);
  }
  if (!repeats_.admits(unapplied_.front().position, cost, kSpareRoom)) return;
  const lmdb_store::Position begin = journal.end();
  const Result<> appended = append_again(first, log, shard_, journal);
  CHECK(appended.ok(), "the journal had room");
  repeats_.wrote(begin);
}

void Replica::add_sync_demand(SyncDemand& demand) const {
  if (!awaits_sync()) return;
  lmdb_store::Position& needed = group_.leads() ? demand.leading : demand.following;
  needed = std::max(needed, unsynced_.back().position);
  if (group_.commit_awaits_own_copy()) demand.committing = std::max(demand.committing, unsynced_.front().position);
}

void Replica::journal_advanced(Time now) {
  const lmdb_store::Position synced = services_.journal.synced();
  if (const std::optional<lmdb_store::Position> begin = repeats_.take_durable()) {
    for (Unapplied& run : unapplied_) run.position = std::max(run.position, *begin);
  }
  consensus::Mark durable = 0;
  for (; !unsynced_.empty() && unsynced_.front().position <= synced; unsynced_.pop_front()) {
    durable = unsynced_.front().mark;
  }
  if (durable == 0) return;
  group_.durable(durable, now);
  // A leader's own sync may complete the majority, after this turn's batch was written.
  if (journal_commit(std::min(group_.commit(), group_.durable_index()))) {
    CHECK(services_.journal.write().ok(), "the journal can be written");
  }
}

bool Replica::make_room() { return services_.journal.reserve(services_.journal.promised() + kSpareRoom).ok(); }

void Replica::rebuilt(Index base) {
  CHECK(base >= applied_);
  applied_ = base;
  note_unapplied(group_.log().last() + 1, 0, 0);  // what the old log had behind it is void
}

void Replica::describe(ShardStatus& status, Time active_since) const {
  status.leads = group_.leads();
  status.term = group_.term();
  status.unplanned_elections = group_.unplanned_elections();
  status.commit = group_.commit();
  status.applied = applied_;
  status.entries_to_replay = lag_.entries_to_replay();
  status.last = group_.log().last();
  status.first = group_.log().first();
  status.log_bytes = group_.log().bytes();
  for (const consensus::Member& member : group_.configuration().members()) {
    ReplicaStatus& replica = status.replicas.emplace_back();
    replica.node = member.node;
    replica.peer = member.id;
    replica.voter = group_.configuration().is_voter(member.id);
    const consensus::Progress* const progress = status.leads ? group_.progress(member.id) : nullptr;
    if (member.id == group_.self()) {
      replica.rebuilding = group_.rebuilding();
      if (!status.leads) continue;
      replica.match = group_.durable_index();
      replica.active = true;
    } else if (progress != nullptr) {
      replica.match = progress->match();
      replica.active = progress->heard_at() > active_since;
      replica.rebuilding = progress->state() == consensus::Progress::State::kRebuild;
    }
  }
}

void Replica::cut(Index index) {
  CHECK(index <= applied_);
  group_.cut(index);
}

}  // namespace capstan
