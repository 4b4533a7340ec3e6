// One Raft group (thesis; model, "Levels": STRONG) as a pure state machine: whoever drives it hands in messages, time
// and proposals, and takes out what is to be journaled and sent. It does no I/O, reads no clock and draws its
// randomness from a seed, so the same inputs give the same run: the simulator drives the very code that serves.
//
// A driver's loop, once per turn:
//   receive(), propose(), read(), … for what arrived; tick()
//   Ready ready = take_ready(now)
//   send ready.messages; journal ready.hard_state, then log().entry(first_new … last_new)
//   apply log().entry(…) up to ready.commit
//   when the journal has made that durable (any turn later): durable(ready.mark)
//   cut() what is flushed, settled and held elsewhere
// Whatever a peer may rely on later (a vote, an acknowledgement, the own vote and the own copy of an entry in counting)
// waits for durable(); entries go to the peers while the own disk still works.
//
// What goes beyond Raft: leases (architecture.md, "Consensus"), the gate for records whose context is not there yet
// (model, "Settling"), rebuilds in place of snapshots (model, "Rebuild"), and committed prefixes learned from any peer.
//
// Bad messages: receive() checks what a peer may get wrong and ignores it; what no correct peer can send (a second
// leader of a term, another entry where one is committed) stops the process, because going on would lose data.
//
// Thread: the shard's worker. Times are readings of one monotonic clock, in nanoseconds, never decreasing; it has to go
// on while the system sleeps (CLOCK_BOOTTIME). For receive() and read() they must be taken *after* the bytes arrived
// (drain the sockets, look at the clock, then hand in): a promise that counts from an earlier time ends before the
// leader thinks, and a lease that was looked at before a command came says nothing about it. A machine that can be
// stopped and go on with its clock set back to then needs `lease-reads no`.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/result.h"
#include "consensus/configuration.h"
#include "consensus/log.h"
#include "consensus/progress.h"
#include "consensus/types.h"

namespace capstan::consensus {

// No lease is longer. A restarted replica votes only after so long: it does not remember what it has promised.
inline constexpr Time kLongestLease = 200 * kMillisecond;

// What a group asks of its shard, at once and without side effects on the group.
class Host {
 public:
  virtual ~Host() = default;
  // The record of an entry that the group itself proposes (the first of a leader's term, changes of the configuration):
  // without an effect. The first one of a term settles all that the leader has applied (model, "Settling").
  virtual std::string empty_record(Index index) = 0;
  // Whether the replica holds, journaled before now, everything in the context of the record that is to stand at
  // `index`; of log R only entries below it count (what stands there and behind may be about to go). If not, the entry
  // is not taken yet: the driver fetches what is missing and calls gate_opened().
  virtual bool holds_context_of(Index index, std::string_view record) = 0;
  // Whether that peer could serve at once as the leader. A leader that hands over by itself prefers those.
  virtual bool ready_to_lead(PeerId) { return true; }
  // Whether the first entry of a term would wait long for its context to spread, and another voter's would not. A new
  // leader then tries to hand over before it appends that entry.
  virtual bool should_yield() { return false; }
  // Reserves journal space for one empty_record(). A new leader that gets none delays the first entry of its term.
  virtual bool reserve_empty_record() { return true; }
  // The record of the entry with which a handover tests the replicas' disks, with its journal space reserved. It has no
  // effect, and should need no new context. nullopt: there is no space to spare.
  virtual std::optional<std::string> probe_record(Index index) = 0;
};

struct Options {
  PeerId self = kNoPeer;
  Time heartbeat = 20 * kMillisecond;
  // A follower without a leader campaigns after a time drawn from here; a leader without a majority steps down after
  // the longer one.
  Time election_timeout_min = 150 * kMillisecond;
  Time election_timeout_max = 300 * kMillisecond;
  // As long as its connection stands, a leader or a majority may be silent for so much longer: it works on something
  // large. Whoever drives the group says peer_lost() when a process has ended or cannot be reached. 0: nobody says so.
  Time stall_timeout = 0;
  // A follower that accepts a message of a leader votes for nobody else for so long, and says so in its answer: the
  // leader counts on what it was promised, not on its own setting. 0: no leases (`lease-reads no`).
  Time lease = 75 * kMillisecond;
  // By how much of it two nodes' monotonic clocks may run apart during a lease.
  double max_drift = 0.05;
  // A leader whose disk has not made something durable for so long hands over, if the others' disks are quick. Large
  // entries get more time.
  Time disk_stall = 1000 * kMillisecond;
  uint64_t max_message_bytes = 64 * 1024;  // of entries in one message; one larger entry fills one
  // While entries are on their way to a peer, further ones wait until these are answered, or until they fill a message,
  // at most for so long (Nagle's rule, RFC 896): each message costs every peer a sync. 0: they do not wait.
  Time batch_delay = 0;
  uint64_t max_bytes_in_flight = uint64_t{4} << 20;  // to one peer, unanswered
  // A learner may become a voter when it lacks at most so many committed entries.
  Index max_promotion_lag = 1024;
};

// What a start finds in the journal and on disk.
struct Recovered {
  HardState hard_state;
  Log log;
  Index applied = 0;  // all up to there is committed; log.base() ≤ applied ≤ log.last()
  // The journal's entries do not lead to the base of the state on disk (they end before it, or have another term
  // there), because a rebuild was about to replace them. They are void, and the first Ready says so.
  bool replaced = false;
  bool rebuilding = false;  // it was interrupted in a rebuild; applied is then log.base()
  Index committed = 0;      // all up to there is committed too, as far as the log goes
};

struct Ready {
  // To be journaled, in this order. Entries from first_new on replace what the journal has there and behind it.
  std::optional<HardState> hard_state;
  bool replaced = false;  // the log begins anew behind log().base(): all that the journal has of it is void
  Index first_new = 0;    // 0: no entries
  Index last_new = 0;
  Mark mark = 0;     // for durable(), when this and all before it is; 0: nothing to journal
  Index commit = 0;  // entries up to here are committed and given to the journal
  // In the order in which they are to be sent. Entries are views into log().
  std::vector<Message> messages;
};

// When a reply may leave: the entries that it saw have committed, and leadership was confirmed after the command came.
struct ReadPoint {
  Index index = 0;
  Round round = 0;
};

class Group {
 public:
  enum class Role : uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };

  // A new replica starts with term 0 and a log whose base carries the configuration of all replicas (for a learner: one
  // without it, until the log tells). It votes and campaigns only after kLongestLease.
  Group(const Options& options, Host& host, Recovered recovered, uint64_t seed, Time now);

  // --- input
  void receive(const Message& message, Time now);
  // As often as the driver turns, at next_deadline(), and at least once per heartbeat: a gap of more than three counts
  // as a standstill, after which the group neither campaigns nor steps down before what waited meanwhile was received.
  void tick(Time now);
  // Everything up to that mark is durable. Marks may be skipped.
  void durable(Mark mark, Time now);
  // The connection to the peer's process was closed: a follower of it then campaigns as soon as promises allow.
  void peer_lost(PeerId peer, Time now);
  // A connection was made: what was on its way before may be lost.
  void peer_connected(PeerId peer, Time now);
  // A long computation explains why this connected peer is not heard, so its silence counts from now. For this
  // replica's own id: the time so far does not count against its disk. It only delays elections; safety does not depend
  // on it.
  void excuse_silence(PeerId peer, Time now);
  // The longest round trip to a connected voter. It extends the election timeouts; safety does not depend on it.
  void set_round_trip(Time round_trip);
  // A context that Host::holds_context_of missed has come.
  void gate_opened(Time now);
  // The leader of that term has said, outside an append, that this index is committed.
  void hear_commit(Term leader_term, Index index);
  // Whether it wants to lead (it does at first). A node whose disk is full does not: it hands over if it leads.
  void set_willing(bool willing, Time now);
  // The host knows from other syncs that the disk is slow. A leader then acts as after Options::disk_stall.
  void set_disk_is_slow(bool slow) { disk_is_slow_ = slow; }
  // Disaster recovery: appends a configuration with this replica as the only member, without anybody's consent. Entries
  // that only others have are lost, and the caller must keep those others away. Precondition: it is not rebuilding.
  void force_sole_voter(const std::string& node, Time now);

  // --- the leader's
  // Appends an entry. nullopt: not the leader, or it hands over its leadership: nothing happened.
  // `shared`: see Entry.
  std::optional<Index> propose(std::string_view record, Time now, const SharedBytes* shared = nullptr);
  // Moves the group to these voters and learners: through a joint configuration if voters change, which the group
  // leaves by itself. Voters that go stay as learners; learners that go are dropped at once. kInvalid with the reason
  // if it cannot be done now.
  Result<> change_members(const Configuration& target, Time now);
  // Hands leadership to that voter once it has all entries and they are committed. The leader gives up if that takes an
  // election timeout, as it does on slow disks. A necessary handover waits for these.
  enum class Handover : uint8_t { kOptional, kNecessary };
  Result<> transfer(PeerId to, Time now, Handover handover = Handover::kOptional);
  // For a command without an entry of its own, which came before now (thesis §6.4). saw: the last entry, committed or
  // not, whose effect its answer may show. Only of a leader.
  ReadPoint read(Index saw, Time now);
  // Whether it may leave. Points are of one leadership: when that ends, or a later one begins, they are void.
  bool released(const ReadPoint& point) const;
  // Whether everything that was committed so long ago, at this replica's own time, is known to be committed here. A
  // follower takes its leader's word for it, as of the latest answer of its own that the leader had by then; that one
  // is told from a deposed one within an election timeout.
  bool current_since(Time since) const;
  // On a follower, the latest such time.
  Time current_at() const { return current_at_; }
  // A follower's leader, last.
  Time heard_at() const { return heard_at_; }
  // What became of the entry that the leader of a term appended at an index, as far as this replica knows. Replaced: it
  // never was committed, and never will be. Forgotten: the log was cut behind it.
  enum class Fate : uint8_t { kOpen, kCommitted, kReplaced, kForgotten };
  Fate fate(Index index, Term term) const;
  // Nobody else can lead before that time; 0: no lease, or not the leader.
  Time lease_end() const;

  // --- output
  // Whether take_ready() has something.
  bool has_ready(Time now) const;
  Ready take_ready(Time now);

  // --- state
  Role role() const { return role_; }
  bool leads() const { return role_ == Role::kLeader; }
  Term term() const { return hard_state_.term; }
  // The terms that this replica has begun without a leader's handover, since its construction.
  uint64_t unplanned_elections() const { return unplanned_elections_; }
  const HardState& hard_state() const { return hard_state_; }
  PeerId self() const { return options_.self; }
  PeerId leader() const { return leader_; }  // kNoPeer: not known
  const Log& log() const { return log_; }
  Index commit() const { return commit_; }
  // The leader has announced a commit index beyond the end of this follower's log.
  bool lacks_committed_entries() const { return !leads() && told_commit_ > log_.last(); }
  Index durable_index() const { return durable_index_; }
  // It leads, and could commit more if its own log were durable.
  bool commit_awaits_own_copy() const { return leads() && majority_index(log_.last()) > commit_; }
  const Configuration& configuration() const { return log_.configuration(); }
  const Progress* progress(PeerId peer) const;  // the leader's; nullptr if not a peer
  PeerId transferring_to() const { return transfer_to_; }
  // A handover is under way, and a majority has all entries but has not synced them yet.
  bool handover_awaits_syncs() const;
  // How long this attempt has waited for them, or 0.
  Time handover_sync_wait() const { return handover_awaits_syncs() ? now_ - transfer_since_ : 0; }
  // An election takes two round trips, and a lost segment delays it by about two more.
  Time election_timeout_min() const { return options_.election_timeout_min + 4 * round_trip_; }
  Time election_timeout_max() const { return options_.election_timeout_max + 8 * round_trip_; }
  Time round_trip() const { return round_trip_; }  // 0 in a LAN
  // The next moment at which tick() has something to do.
  Time next_deadline() const;

  // --- cutting and rebuilding
  // Forgets entries up to there. Precondition: index ≤ commit() and durable_index(), applied by the driver.
  void cut(Index index);
  // See Log. Precondition: the driver has applied these entries.
  void shorten(std::span<const Log::Shortened> entries) { log_.shorten(entries); }
  // The leader has cut what this replica lacks: start a rebuild.
  bool needs_rebuild() const { return needs_rebuild_; }
  // A rebuild begins: from now until rebuilt() it votes, but takes and acknowledges nothing and does not campaign.
  // Precondition: it does not lead.
  void begin_rebuild(Time now);
  bool rebuilding() const { return rebuilding_; }
  // It ended: the replica's state is that of base.index or later, and is durable together with base. What makes a start
  // say Recovered::rebuilding stays until the next Ready is durable: rows may be of a later index than base. `entries`
  // follow base, are committed, reach up to what is applied, and further than what was cut here; they come from a
  // replica whose term is source_term, which is taken over. Where the own log has the base, they are taken as any
  // committed prefix; else base and entries replace it. The next Ready has to journal what changed.
  void rebuilt(const Log::Base& base, const std::vector<Entry>& entries, Term source_term, Time now);

  // Entries that are committed at this replica and follow `previous`, for a peer that lacks them: a kCommitted. Empty
  // entries: it cannot help.
  Message committed_after(PeerId to, Index previous) const;

 private:
  struct Held {
    Mark mark;
    Message message;
  };
  struct Written {
    Mark mark;
    Index last;
    Time since;
  };

  // election.cc
  void become_follower(Term term, PeerId leader);
  void become_leader();
  void campaign();
  std::vector<Message> vote_requests(MessageKind kind) const;
  void ask_for_votes(bool transfer);
  void count_pre_votes();
  void count_votes();
  bool hard_state_is_durable() const { return hard_state_ == saved_ && hard_state_mark_ <= durable_mark_; }
  void on_hard_state_durable();
  void on_vote_request(const Message& request);
  void on_vote_reply(const Message& reply);
  void on_timeout_now(const Message& request);
  bool bound_by_promise(const Message& request) const;
  bool follows_connected() const { return role_ == Role::kFollower && leader_ != kNoPeer && lost_leader_ == kNoPeer; }
  Time longest_silence() const { return election_timeout_max() + options_.stall_timeout; }
  bool up_to_date(const Message& request) const;
  bool may_campaign() const;
  void draw_election_time();
  Time own_turn();
  void tick_follower();
  // replication.cc
  void on_append(const Message& append);
  void on_committed(const Message& prefix);
  void reject(const Message& append);
  Index take_entries(Index previous, const std::vector<Entry>& entries, bool ask_gate);
  void append_entry(const Entry& entry);
  void begin_term();
  bool term_begun() const { return log_.last() >= term_start_; }
  void append_own(std::string_view record, const std::string& configuration, const SharedBytes* shared = nullptr);
  void truncate_from(Index index);
  uint64_t promised() const { return static_cast<uint64_t>(options_.lease); }
  void acknowledge(std::vector<Message>& out);
  Time acknowledge_at() const;
  void commit_to(Index index);
  // leadership.cc
  void on_append_reply(const Message& reply);
  void tick_leader();
  Index majority_index(Index own) const;
  void advance_commit();
  void lead_commit_to(Index index);
  Time broadcast_at() const {
    return commit_news_at_ == 0 ? next_heartbeat_ : std::min(next_heartbeat_, commit_news_at_);
  }
  bool anything_to_send() const;
  bool entries_are_due(const Progress& progress) const;
  void send_appends(std::vector<Message>& out);
  void send_entries(PeerId peer, Progress& progress, std::vector<Message>& out);
  Message append_to(PeerId peer) const;
  Message heartbeat_to(PeerId peer, const Progress& progress) const;
  Round confirmed() const;
  std::optional<Time> sent_at(Round round) const;
  bool majority_heard_since(Time since) const;
  bool majority_silent_since(Time since) const;
  Time time_to_write(Index first, Index last) const;
  Time disk_delay() const;
  // membership.cc
  void adopt_configuration();
  void drive_configuration();
  void drive_transfer();
  bool must_hand_over() const;
  void consider_yielding();
  bool yields() const { return !term_begun() && now_ < yields_until_ && host_.should_yield(); }
  bool should_hand_over() const;
  Time quick_commit_time() const;
  PeerId best_successor() const;
  void begin_transfer(PeerId to, std::optional<Handover> request);
  bool transfer_is_necessary() const;
  bool transfer_is_overdue() const;
  void abandon_transfer();
  // group.cc
  void take_time(Time now);
  Message message(MessageKind kind, PeerId to) const;
  void promise(Message message);
  bool unsaved() const { return hard_state_ != saved_ || replaced_ || first_new_ != 0; }
  void check_invariants() const;

  const Options options_;
  Host& host_;
  Random random_;
  Log log_;

  HardState hard_state_;
  Index commit_;
  Index commit_told_ = 0;  // with the last Ready
  Role role_ = Role::kFollower;
  PeerId leader_ = kNoPeer;
  Time now_;        // of the latest input
  Time ticked_at_;  // of the latest tick
  Time round_trip_ = 0;
  std::vector<Message> outbox_;  // promises nothing: leaves with the next Ready

  // --- durability
  HardState saved_;  // as the journal was given it
  bool replaced_ = false;
  Index first_new_ = 0;  // entries from here on were not given to the journal; 0: none
  Mark last_mark_ = 0;
  Mark durable_mark_ = 0;
  Mark hard_state_mark_ = 0;     // of the Ready that had saved_
  std::deque<Written> written_;  // given, not durable yet
  Index durable_index_;
  std::vector<Held> held_;  // promises of this term that wait for the journal

  // --- a follower's
  Time promise_until_;            // votes for nobody but by its leader's own wish before
  Time heard_at_;                 // a leader
  Time excused_at_ = INT64_MIN;   // a leader's silence
  Time listened_at_ = INT64_MIN;  // it stood still until then
  Time current_at_ = INT64_MIN;   // when it last had all that its leader had committed
  Round question_ = 0;            // an answer of its own that the leader is to name; 0: none
  Time question_at_ = 0;          // when it left
  Time sent_after_ = INT64_MIN;   // the leader has sent something then, or later
  Index told_commit_ = 0;         // the most that it has called committed; a heartbeat may overtake entries
  Time election_at_ = 0;
  PeerId lost_leader_ = kNoPeer;  // its process is gone, as far as this node sees
  bool asked_in_vain_ = false;    // for its vote, by one whose log is shorter, since a leader was heard
  unsigned lost_attempts_ = 0;    // to replace it, by this node or another one that it voted for
  bool willing_ = true;
  bool disk_is_slow_ = false;
  Index verified_ = 0;          // the log is the leader's up to here
  Round round_received_ = 0;    // in this term
  Round ordered_received_ = 0;  // the same of ordered messages
  bool acknowledgement_due_ = false;
  Time acknowledgement_due_since_ = 0;
  bool gated_ = false;
  Index acknowledged_ = 0;  // the match that was sent last in this term
  bool needs_rebuild_ = false;
  bool rebuilding_ = false;

  // --- a candidate's
  absl::btree_set<PeerId> pre_votes_;  // for the next term
  absl::btree_set<PeerId> votes_;      // in this term; they still count while it asks for pre-votes again
  uint64_t unplanned_elections_ = 0;

  // --- a leader's
  absl::btree_map<PeerId, Progress> peers_;
  Term led_term_ = 0;     // the latest that it led
  Index term_start_ = 0;  // its first entry
  Round round_ = 0;       // the latest broadcast
  bool round_wanted_ = false;
  std::deque<Time> sent_;  // when the latest rounds were sent, the last one is round_
  Time next_heartbeat_ = 0;
  Time check_at_ = 0;        // whether it is heard, and should lead on
  Time commit_news_at_ = 0;  // when followers are told of it if nothing else is sent; 0: they know
  Index timed_index_ = 0;    // the entry whose commit is being timed; 0: none
  Time timed_since_ = 0;
  Time commit_time_ = 0;     // of the last entry that was timed
  Time silent_since_ = 0;    // silence before this does not count against a majority
  bool lease_over_ = false;  // for the rest of this term: a transfer was asked for
  PeerId transfer_to_ = kNoPeer;
  std::optional<Handover> transfer_request_;  // nullopt: the group has begun the handover, and chooses the successor
  Time transfer_since_ = 0;                   // when it began, or when the successor was asked
  bool transfer_asked_ = false;
  PeerId failed_successor_ = kNoPeer;  // the last that was asked in vain in this term
  unsigned failed_hand_overs_ = 0;     // by its own wish, in this term
  Time next_hand_over_ = 0;            // not before then
  Time yields_until_ = 0;              // see consider_yielding()
  Index yielded_term_start_ = 0;       // term_start_ of the last term in which it yielded
};

}  // namespace capstan::consensus
