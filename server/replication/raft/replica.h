// One replica of a shard's Raft group: drives consensus::Group with the worker's journal, the links to the other nodes
// and the shard's state (group.h, "A driver's loop"). The shard evaluates and proposes; this makes sure that what is
// committed is applied in order, and that what was promised is durable.
//
// In a turn of the worker's loop:
//   group().receive(), propose(), … for what came; group().tick()
//   end_turn()               messages leave, the journal's batch gets what is new, what is committed is applied
//   journal.write(), sync    the worker's
//   journal_advanced()       what is durable counts; messages that waited for it leave with the next end_turn()
//
// A full journal stops no reads, heartbeats or votes: such a replica takes no entries (to its leader it looks like one
// whose context is missing) and does not lead if another one can.
//
// Belongs to the shard's worker, as everything in it.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>

#include "base/ids.h"
#include "consensus/group.h"
#include "lmdb-store/journal/journal.h"
#include "server/replication/raft/apply_lag.h"
#include "server/replication/raft/journal_repeats.h"
#include "server/replication/raft/raft_journal.h"
#include "server/replication/raft/sync_demand.h"
#include "server/replication/shard_status.h"

namespace capstan {

class VoteFile;

class Replica final : private consensus::Host {
 public:
  struct Services {
    lmdb_store::Journal& journal;  // outlives it
    // Its entries are views that end with the call.
    std::function<void(const consensus::Message&)> send;
    // Committed records, in order of their index, each once per start. False: not yet; the next turn tries again.
    std::function<bool(consensus::Index, const consensus::Entry&)> apply;
    // The record of an entry without an effect (consensus::Host).
    std::function<std::string(consensus::Index)> empty_record;
    // Whether everything in the record's context is held (consensus::Host).
    std::function<bool(consensus::Index, std::string_view record)> holds_context_of;
    // So many bytes of the journal may entries that are not applied keep from being released (JournalRepeats).
    uint64_t pinned_bytes = UINT64_MAX;
    // Whether that peer, or this replica itself, could serve at once as the leader (consensus::Host).
    std::function<bool(consensus::PeerId)> ready_to_lead = [](consensus::PeerId) { return true; };
    // Without it, votes wait until the journal has room.
    std::shared_ptr<VoteFile> vote_file = nullptr;
    // The record with which a handover tests the disks (consensus::Host). Empty: it does not test them.
    std::function<std::string(consensus::Index)> probe_record = {};
    // The value of Message::warming_up.
    std::function<bool()> is_warming_up = [] { return false; };
    // Whether this replica, if it has just been elected, should hand over (consensus::Host).
    std::function<bool()> should_yield = [] { return false; };
  };

  // Applied is recovered.applied; replaying what is committed above it is the group's matter. first_unapplied: a
  // position of the journals, below it lies no entry of `recovered` that is not applied.
  Replica(ShardId shard, const consensus::Options& options, Services services, consensus::Recovered recovered,
          lmdb_store::Position first_unapplied, uint64_t seed, consensus::Time now);
  Replica(const Replica&) = delete;

  consensus::Group& group() { return group_; }
  const consensus::Group& group() const { return group_; }
  consensus::Index applied() const { return applied_; }
  const ApplyLag& lag() const { return lag_; }
  // The last turn has applied only a slice of what it could have.
  bool has_more_to_apply() const { return has_more_to_apply_; }
  // At the leader: what the follower has said last.
  bool is_warming_up(consensus::PeerId peer) const { return warming_peers_.contains(peer); }
  void peer_lost(consensus::PeerId peer, consensus::Time now);
  // A last resort leaves the first rounds of an election to the others. It accepts a handover, because a leader asks it
  // only for want of another successor.
  void set_last_resort(bool is_last_resort) { is_last_resort_ = is_last_resort; }

  void receive(const consensus::Message& message, consensus::Time now);
  // Appends a record to log R. nullopt: this is not the leader, it hands over, or the journal has no room.
  // `shared`: see consensus::Entry.
  std::optional<consensus::Index> propose(std::string_view record, consensus::Time now,
                                          const SharedBytes* shared = nullptr);
  // Reserves journal room for a record, or a part of one, that group().propose() gets in this loop iteration.
  bool reserve_proposal(size_t bytes);

  void end_turn(consensus::Time now);
  // After end_turn(). Closes the gate while too many entries wait to be applied or synced.
  void limit_log(uint64_t log_bytes, consensus::Time now);
  // At the leader: how many bytes of entries may wait for their commit.
  uint64_t proposal_room(uint64_t log_bytes) const;
  // Its flushes limit the writes. As the leader it then hands over, if a majority keeps up without it.
  void set_bottleneck(bool is_bottleneck) { is_bottleneck_ = is_bottleneck; }
  void journal_advanced(consensus::Time now);
  // It does not want to lead any more (group.h, set_willing).
  void retire() { retired_ = true; }
  // Something waits for the journal to be synced: the worker should, or have it done.
  bool awaits_sync() const { return !unsynced_.empty(); }
  void add_sync_demand(SyncDemand& demand) const;
  // journal_advanced() has something to report.
  bool has_new_sync() const { return awaits_sync() && unsynced_.front().position <= services_.journal.synced(); }
  // Below it in the journals lies nothing that is not applied, or that is not there once more behind it: what a flush's
  // state contains goes up to here.
  lmdb_store::Position flushable_position() const {
    return unapplied_.empty() ? services_.journal.end() : unapplied_.front().position;
  }

  // The journal has room for what the group writes itself. It may wait for the disk.
  bool make_room();
  // At the leader: every majority has a follower that is silent, or whose disk has only its reserve left.
  bool majority_lacks_space() const { return majority_lacks_space_; }
  // At the leader: the free bytes of the fullest follower, if every majority has one that has used some of its reserve.
  // Otherwise UINT64_MAX, so that a minority with full disks limits no write.
  uint64_t followers_free_bytes() const;
  // A replica that a move is still copying here leaves the disk's reserve alone, so that the move can be undone. All
  // others keep following, or they would never receive the deletions that free their space.
  void set_moving_in(bool moving_in) { moving_in_ = moving_in; }
  bool waits_for_space() const { return moving_in_ && services_.journal.space().in_reserve; }
  const lmdb_store::DiskShare& disk_space() const { return services_.journal.space(); }
  // The group was rebuilt (Group::rebuilt): the state is that of this index.
  void rebuilt(consensus::Index base);

  // The state on disk contains everything up to there, and others may need nothing of it: the log forgets it.
  // Precondition: index ≤ applied().
  void cut(consensus::Index index);

  // Fills in what the Raft group knows. A follower is active if it was heard after that time.
  void describe(ShardStatus& status, consensus::Time active_since) const;

 private:
  struct Unsynced {
    lmdb_store::Position position;  // of the journal's end behind it
    consensus::Mark mark;
  };

  // A run of entries that was given to the journal, the first of them at or behind that position.
  struct Unapplied {
    consensus::Index first;
    consensus::Index last;
    lmdb_store::Position position;
  };

  void note_unapplied(consensus::Index first, consensus::Index last, lmdb_store::Position position);
  void apply_up_to(consensus::Index commit);
  void repeat_unapplied();
  // False: nothing was appended.
  bool journal_commit(consensus::Index commit);
  bool ready_to_lead(consensus::PeerId peer) override { return services_.ready_to_lead(peer); }
  bool should_yield() override { return services_.should_yield(); }
  void consider_leading(consensus::Time now);
  std::string empty_record(consensus::Index index) override { return services_.empty_record(index); }
  std::optional<std::string> probe_record(consensus::Index index) override;
  bool holds_context_of(consensus::Index index, std::string_view record) override;
  // `spare`: what must be left of the journal's room.
  // waits: for the disk, if that is needed.
  bool reserve(size_t record_bytes, uint64_t spare, bool waits);
  bool reserve_empty_record() override;
  void persist(consensus::Ready& ready);
  void share_disk_state(std::span<consensus::Message> messages, consensus::Time now);
  void hold_back_leader(std::span<consensus::Message> messages);

  const ShardId shard_;
  const Services services_;
  const consensus::Time election_timeout_;
  const consensus::Time disk_stall_;
  uint64_t promised_ = 0;  // bytes of the journal that entries will take which were let in since the last end_turn()
  std::set<consensus::PeerId> low_disks_;
  std::map<consensus::PeerId, uint64_t> free_disks_;  // the followers' Message::free_disk, where it is set
  std::set<consensus::PeerId> warming_peers_;
  std::set<consensus::PeerId> lost_peers_;  // until their next message
  bool majority_lacks_space_ = false;
  bool moving_in_ = false;
  bool refuses_entries_ = false;
  bool is_bottleneck_ = false;
  bool retired_ = false;
  consensus::Index applied_;
  consensus::Index journaled_commit_;
  // A crash came between a state transfer and its journal entries. On a full disk the replica waits to write them.
  bool owes_log_base_;
  bool owes_hard_state_;              // to the journal, which must have it before any further entry
  consensus::Mark unsaved_mark_ = 0;  // of a hard state that is not in the vote file either
  uint64_t awaited_room_ = 0;         // for an entry that was refused
  consensus::Time led_at_;            // when a leader was known, last
  bool is_last_resort_ = false;
  consensus::Time asked_to_lead_at_ = INT64_MIN;
  consensus::Group group_;
  ApplyLag lag_{applied_, group_.rebuilding() ? 0 : group_.commit()};
  bool has_more_to_apply_ = false;
  std::deque<Unsynced> unsynced_;
  std::deque<Unapplied> unapplied_;
  JournalRepeats repeats_;  // of these
};

}  // namespace capstan
