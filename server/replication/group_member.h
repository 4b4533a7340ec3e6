// This node's membership in the Raft group of a shard: its replica (replica.h), what the group agrees on joined into
// the keyspace, and, while it leads, what is proposed but not yet agreed on (pending.h). The shard evaluates commands
// and proposes their records here; who holds a command's reply back until it may leave is executor.h.
//
// Every entry of the log is a record of log R, and an entry's index is its record's number.
//
// Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/hlc.h"
#include "base/ids.h"
#include "cluster/membership/lossy_voters.h"
#include "cluster/membership/membership_planner.h"
#include "lmdb-store/journal/journal.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/record.h"
#include "quorum/model/retired_writers.h"
#include "quorum/writers/settler.h"
#include "server/eval/pending.h"
#include "server/replication/message_limits.h"
#include "server/replication/raft/raft_journal.h"
#include "server/replication/raft/replica.h"
#include "server/replication/raft/stored_group.h"
#include "server/replication/receipt.h"
#include "server/replication/record_encoder.h"
#include "server/replication/recovery_state.h"
#include "server/replication/shard_status.h"
#include "server/replication/shared_record.h"
#include "server/replication/transfer/rebuild_driver.h"
#include "server/replication/writers/writer_logs.h"

namespace capstan {

// What a reply that is held waits for.
struct ReplyGate {
  consensus::Term term = 0;  // in which this replica led, and evaluated the command
  consensus::ReadPoint point;
  bool wrote = false;        // the last entry that the reply saw is its own
  size_t written_bytes = 0;  // with `wrote`: its part of that entry
};

// What may be said of such a command: nothing yet; its reply; that it took no effect, or that its reply may not be true
// if it only reads; that nobody here will ever know.
enum class ReplyFate : uint8_t { kOpen, kTrue, kVoid, kUnknown };

enum class ElectionMutant : uint8_t { kNone, kNeverYields };

class AntiEntropy;
class CatchUp;
class LogHistory;

class GroupMember {
 public:
  struct Services {
    lmdb_store::Journal& journal;
    lmdb_store::Keyspace& keyspace;
    HybridClock& clock;
    // Its entries are views that end with the call.
    std::function<void(const consensus::Message&)> send;
    // Where messages for a node of that name are appended, whole; nullptr: it is not connected.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node;
    // Makes the keyspace's state durable with this as what belongs to it, before it returns. False: a flush is under
    // way, try again later. Failing ends the process.
    std::function<bool(const StoredGroup&)> store;
    // This system's clock, in milliseconds since 1970.
    std::function<int64_t()> wall_ms;
    // The observer of applied records: of log R and of every writer, in the order in which they change the keyspace.
    // A start repeats those that no flush contained; what a rebuild brings is not reported. The record's views end with
    // the call, which must not call back. May be empty.
    std::function<void(const Record&)> applied = {};
    std::shared_ptr<VoteFile> vote_file = nullptr;
    OldState* old_state = nullptr;  // outlives the member
    // As `to_node`, for small messages that may overtake the others.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node_urgently = to_node;
    WriterMessageSender::ToNodeSharing to_node_sharing = {};
  };
  struct Options {
    consensus::Options group;
    uint64_t log_bytes = uint64_t{64} << 20;     // of entries that are kept in memory for those who lag
    uint64_t record_bytes = kMaxForwardedBytes;  // of one entry, which goes in one message
    uint64_t pinned_bytes = UINT64_MAX;          // of the journal (Replica::Services)
    int64_t max_clock_skew_ms = 500;             // of other nodes' clocks (model, "HLC")
    std::string history_directory = {};
    uint64_t shards_on_disk = 1;
  };

  // stored: what the keyspace's state came with. first_unapplied: where in the journals the first entry of `recovered`
  // lies that is not applied.
  GroupMember(ShardId shard, const StoredGroup& stored, const Options& options, Services services,
              consensus::Recovered recovered, WriterRecovery writers, lmdb_store::Position first_unapplied,
              uint64_t seed, consensus::Time now);
  GroupMember(const GroupMember&) = delete;
  ~GroupMember();

  consensus::Group& group() { return replica_.group(); }
  const consensus::Group& group() const { return replica_.group(); }
  PendingKeys& pending() { return pending_; }
  LogId log() const { return log_; }
  consensus::Index applied() const { return replica_.applied(); }
  // The name of the node that a replica lives on; empty: no such replica.
  std::string_view node_of(consensus::PeerId peer) const;
  // Whether a Raft message of the peer has arrived at or after that time.
  bool has_heard(consensus::PeerId peer, consensus::Time since) const;
  // The name of the node that leads; empty: none is known. It may be this one.
  std::string_view leader() const;

  // --- leading
  // It leads, and what it inherited is applied: commands can be evaluated on applied and pending state.
  bool serves() const;
  bool majority_lacks_space() const { return replica_.majority_lacks_space(); }
  uint64_t followers_free_bytes() const { return replica_.followers_free_bytes(); }
  void set_moving_in(bool moving_in) { replica_.set_moving_in(moving_in); }
  // Also true while a new leader on a full disk cannot commit (undecided_records.h). It then proposes nothing.
  bool serves_reads() const { return serves() || (leads_in(read_only_term_) && replica_.applied() < inherited_); }
  // Of the record that propose() takes next.
  uint64_t next_number() const { return group().log().last() + 1; }
  // What it has in its context at least. Where it was evaluated on keys that have not settled, it has to be all that is
  // applied.
  Clock next_context() const { return settler_.context_for(next_number()); }
  const UnsettledKeys& unsettled() const { return settler_.unsettled(); }
  // Once the log's last entry has committed, all that is applied has settled. Errors: propose().
  Result<> settle(consensus::Time now);
  // If it serves, it proposes a record that settles all that is applied, whether that has settled before or not.
  void settle_all(consensus::Time now);
  // kFull: no room in the journal, or not the leader. kInvalid: larger than what a replica can be sent; the message is
  // for the client. Precondition: its number and context are the next ones.
  // `receipts` follow the record in its entry (receipt.h).
  Result<> propose(const Record& record, consensus::Time now, std::string_view receipts = {});
  // Like propose(), but adds the record to the shared record, which it opens if necessary. Until append_shared(), the
  // Raft log and next_number() do not change, and pending() lacks the keys. So the caller must call append_shared()
  // before anything else uses the Raft group or those keys.
  // `mark` is as for SharedRecord::open(). Precondition: serves(), and shared().can_add() if that is open.
  Result<> propose_shared(const Record& record, SharedRecord::Part part, std::string_view receipts,
                          std::string_view mark);
  const SharedRecord& shared() const { return shared_; }
  // Closes the shared record, and appends it to the Raft log. Precondition: it is open.
  void append_shared(consensus::Time now);
  // The number of the last record that was proposed, which may be the shared one.
  uint64_t last_number() const { return group().log().last() + (shared_.is_open() ? 1 : 0); }
  // May a reply leave that saw applied state, pending state (all of it), and perhaps the last record proposed, which is
  // its own? That is what fate() says, now and later, also when this replica does not lead any more. What it saw that
  // has not settled settles with the record, or with one that is proposed here.
  struct Saw {
    bool pending = false;
    bool unsettled = false;
  };
  ReplyGate reply_gate(bool wrote, Saw saw, consensus::Time now);
  ReplyFate fate(const ReplyGate& gate) const;
  bool leads_in(consensus::Term term) const { return group().leads() && group().term() == term; }
  // How many other replicas have everything up to there on their disks, as far as this one, which leads, knows.
  uint32_t others_with(consensus::Index index) const;
  RecoveryState recovery() const;
  // The replica has applied the entry that made it a member. Before that, a new disk replays states of long ago.
  // Precondition: the replica is whole.
  bool has_joined() const { return group().log().configuration_at(replica_.applied()).is_member(group().self()); }
  // Whether the applied state has all that was committed so long ago (consensus::Group::current_since).
  bool current_since(consensus::Time since) const;

  // --- reads at followers (docs/internals/model.md)
  // On the leader: when a follower's read index may leave. Precondition: serves().
  consensus::ReadPoint read_point(consensus::Time now);
  // On a follower: whether unsettled() is kept up to date. Leadership and a state transfer end that.
  bool tracks_unsettled_keys() const { return tracks_unsettled_; }
  void track_unsettled_keys(bool on);
  // Applied entries have settled all that this clock of another node covers.
  void note_settled(Clock clock);
  // While it tracks them: no applied Raft entry is newer.
  Hlc newest_applied_timestamp() const { return newest_applied_; }
  // While it tracks them: the index of the last applied entry that has committed a transaction.
  consensus::Index last_applied_transaction() const { return last_applied_transaction_; }

  // --- writers' logs
  // Journals and applies a weak write. Its dot is writers().next(), and its context is the applied clock.
  // Precondition: the replica is whole. Errors: WriterLogs::write().
  Result<> write(const Record& record);
  const WriterLogs& writers() const { return writers_; }
  WriterLogs& writers() { return writers_; }
  LogHistory& history() { return *history_; }
  RebuildDriver& rebuilds() { return rebuilds_; }
  // The applied clock as other nodes and clients get it, without retired writers.
  Clock wire_clock() const { return retired_writers_.shorten(services_.keyspace.meta().applied()); }
  // Whether every record of a clock from another node or a client is applied here, or is lost for good.
  bool has_applied(const Clock& clock) const {
    return services_.keyspace.meta().applied().covers(retired_writers_.read(clock));
  }
  // Sends the node's replica committed Raft entries that follow `index`. This needs no leader.
  void send_committed(std::string_view node, consensus::Index index);
  // Writers that are gone for good, by what is applied: what their logs have no more, nobody waits for.
  const RetiredWriters& retired_writers() const { return retired_writers_; }

  // --- members
  // The leader takes the group one step towards the members that the map names. Call it now and then.
  void mend_membership(const cluster::ShardPlacement& placement, cluster::MembershipPlanner::DiskOf disk_of,
                       consensus::Time now);
  // See consensus::Group. It does nothing during a state transfer or on a full disk.
  void force_sole_voter(const std::string& node, consensus::Time now);
  // Leaders are spread over the nodes: if this one leads, and that node can, it is handed over to it. Now and then.
  void prefer_leader(std::string_view node, consensus::Time now);
  // Hands over if this leader's links lose packets and another voter's do not. Call it several times a second.
  void avoid_lossy_links(cluster::LossyVoters::QualityOf quality_of, consensus::Time now);
  // These nodes lead only if no other can.
  void set_last_resorts(const std::vector<std::string>& nodes);
  bool is_last_resort(std::string_view node) const { return std::ranges::contains(last_resorts_, node); }
  Result<> transfer(std::string_view node, consensus::Time now,
                    consensus::Group::Handover handover = consensus::Group::Handover::kOptional);
  // It is a voter, and the change that made it one is over: before, who left counts, too, and may be lost for good.
  bool votes() const {
    const consensus::Configuration& now = group().configuration();
    return now.is_voter(group().self()) && !now.joint();
  }

  // --- what other nodes send
  void receive(std::string_view node, const consensus::Message& message, consensus::Time now);
  // A message about writer logs, the log history, a state transfer, a repair or lost keys. kInvalid: malformed.
  Result<> receive(std::string_view node, std::span<const std::string_view> words, consensus::Time now);
  AntiEntropy& anti_entropy() { return *anti_entropy_; }
  // The link to a node was made, or lost with what was on its way.
  void peer_connected(std::string_view node, consensus::Time now);
  void peer_lost(std::string_view node, consensus::Time now);

  // --- the worker's turn, as replica.h has it
  void end_turn(consensus::Time now);
  void journal_advanced(consensus::Time now);
  bool awaits_sync() const { return replica_.awaits_sync(); }
  bool has_new_sync() const { return replica_.has_new_sync(); }
  void add_sync_demand(SyncDemand& demand) const { replica_.add_sync_demand(demand); }
  // When its turn has something to do.
  consensus::Time next_deadline() const;

  // It hands over if it leads, and does not lead again.
  void retire() { replica_.retire(); }

  // --- flushes
  // Everything of the shard below it in the journals is applied, and nobody needs it from there.
  lmdb_store::Position flushable_position() const {
    const lmdb_store::Position position = std::min(replica_.flushable_position(), writers_.flushable_position());
    return writers_.misleads(position) ? services_.keyspace.meta().flushed_position() : position;
  }
  void set_log_bytes(uint64_t bytes) { writers_.set_log_bytes(options_.log_bytes = bytes); }
  // What belongs to the keyspace's state as it is now.
  std::string stored_state() const;

  void describe(ShardStatus& status, consensus::Time now) const;
  // The memory that describe() does not report: pending state, the indexes of unsettled keys, and a catch-up's records.
  uint64_t memory_bytes() const;

 private:
  std::vector<consensus::PeerId> peers_on(std::string_view node) const;
  // Without an effect.
  Record blank_record(consensus::Index index);
  std::string encode_own(const Record& record);
  std::string probe_record(consensus::Index index);
  bool holds_context_of(std::string_view record);
  Result<> receive_writers(std::string_view node, std::span<const std::string_view> words, consensus::Time now);
  void join_writers();
  void rejoin_pending();
  void note_joined(const Record& record);
  void observe(Hlc stamp);
  bool majority_lags() const;
  void settle_in_time(consensus::Time now);
  bool ready_to_lead(consensus::PeerId peer) const;
  bool should_yield() const;
  void retire_writers(consensus::Time now);
  std::vector<std::string> others() const;
  bool is_replaying() const { return replica_.lag().entries_to_replay() > 0; }
  bool is_warming_up() const;
  lmdb_store::WriteCredit& credit() const { return services_.keyspace.credit(); }
  bool fetch_rows(consensus::Index first);
  bool join_context(const Clock& context, ColdRecords cold);
  bool apply(consensus::Index index, const consensus::Entry& entry);
  Record last_head() const;
  void notice_leadership(consensus::Time now);
  void consider_read_only(consensus::Time now);
  void cut_log();
  std::unique_ptr<LogHistory> make_history(consensus::Time now);
  RebuildDriver::Services rebuild_services();
  StoredGroup state_at(consensus::Log::Base base) const;
  StoredGroup rebuilt_state() const;

  const ShardId shard_;
  const LogId log_;
  Options options_;
  const Services services_;
  RetiredWriters retired_writers_;
  WriterLogs writers_;
  Settler settler_;
  PendingKeys pending_;
  LargeReceipts large_receipts_;
  RecordFetcher fetcher_;
  consensus::Index prefetched_ = 0;
  Record record_;  // scratch
  RecordEncoder encoder_;
  SharedRecord shared_;
  size_t proposed_bytes_ = 0;     // what the last proposal has added to the log
  bool skew_told_ = false;        // that some clock is wrong
  consensus::Term led_term_ = 0;  // whose pending state this is; 0: it does not lead
  consensus::PeerId leader_seen_ = consensus::kNoPeer;
  std::string last_leader_;                                        // its node's name
  consensus::Index inherited_ = 0;                                 // the first entry of its term, perhaps still to come
  absl::flat_hash_map<consensus::PeerId, std::string> strangers_;  // peers that the configuration does not name yet
  absl::flat_hash_map<consensus::PeerId, consensus::Time> heard_at_;
  consensus::Time leads_since_ = 0;
  consensus::Term read_only_term_ = 0;
  consensus::Index last_transaction_ = 0;  // the last entry of this term that has the writes of a branch
  bool tracks_unsettled_ = false;
  Hlc newest_applied_;
  consensus::Index last_applied_transaction_ = 0;
  cluster::MembershipPlanner planner_;
  cluster::LossyVoters lossy_voters_;
  std::vector<std::string> last_resorts_;
  Replica replica_;
  std::unique_ptr<LogHistory> history_;
  std::unique_ptr<CatchUp> catch_up_;
  RebuildDriver rebuilds_;
  std::unique_ptr<AntiEntropy> anti_entropy_;
};

}  // namespace capstan
