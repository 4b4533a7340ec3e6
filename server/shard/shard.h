// One shard on the worker that owns it. It holds the keyspace, opens and recovers it, runs its background work, and
// creates and deletes this node's replica. For everything else it hands out narrow parts:
//
//   commands(), transaction()      evaluate commands to a record, and propose it     shard/commands/
//   participant()                  take part in transactions across shards           shard/transactions/
//   replica(), clocks()            read the state of this node's replica             shard/replica/
//   driver(), control()            feed that replica, and ask it to act              shard/replica/
//   quorums()                      W, R and hints                                    shard/quorums/
//
// On a single node a record is appended to the worker's journal batch and applied at once. The worker writes the batch
// at the end of the loop iteration, and only then sends the replies. Nothing is ever rolled back, because a journal
// that cannot be written stops the node.
//
// In a cluster only the Raft leader evaluates STRONG commands, on applied and pending state, and a reply may have to
// wait (TaskOutcome::kHeld) until its record commits.
//
// All methods are called on the owning worker's thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "base/protocol_version.h"
#include "base/result.h"
#include "cluster/map/slot_table.h"
#include "cluster/net/outgoing_bytes.h"
#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/keyspace/flush_thread.h"
#include "server/feed/feed_stats.h"
#include "server/process/platform.h"
#include "server/replication/shard_status.h"
#include "server/shard/change_notices.h"
#include "server/shard/commands/command_runner.h"
#include "server/shard/replica/replica_clocks.h"
#include "server/shard/replica/replica_control.h"
#include "server/shard/replica/replica_driver.h"
#include "server/shard/replica/replica_view.h"
#include "server/shard/shard_state.h"
#include "server/table/call.h"

namespace capstan {

class ColdAttempt;
class BulkApplier;
class LockGate;
class KeyDigests;
class MemoryBudget;
class Participant;
class RecordCommitter;
class ShardQuorums;
class ShardTransaction;
class StoreMaintenance;
struct EvictionOptions;
struct MinReplicasOptions;
namespace backup {
struct FeedControl;
}

class Shard {
 public:
  // Of a node of a cluster.
  struct GroupOptions {
    consensus::Options consensus;  // without its self
    uint64_t log_bytes = uint64_t{64} << 20;
    uint64_t pinned_bytes = UINT64_MAX;  // Replica::Services
    int64_t max_clock_skew_ms = 500;     // GroupMember::Options
    uint64_t backlog_limit = UINT64_MAX;
    int64_t renewal_timeout_ms = INT64_MAX;
    bool adopts_single_node = false;  // found() may continue the data of a single node
  };
  struct Options {
    lmdb_store::Keyspace::Options keyspace;
    uint64_t journal_limit = uint64_t{4} << 30;  // bytes of unreleased journal from which a flush starts
    uint64_t shards_per_journal = 1;
    uint64_t shards_on_disk = 1;
    // Records that were written but not synced may be lost when the system crashes (appendfsync everysec, no).
    bool tail_may_be_lost = true;
    // The identity of this boot of the system; empty: ask the system.
    std::string boot;
    std::optional<GroupOptions> group;  // nullopt: a single node
    // Of the rows of one flush job. While the job reads them they cannot be changed in place.
    uint64_t flush_job_bytes = uint64_t{32} << 20;
    uint64_t recovery_window_bytes = WriterRecovery::kWindowBytes;
    std::shared_ptr<MemoryBudget> memory;  // of the node; nullptr: the shard has maxmemory to itself
  };
  // The parts of the worker that a shard uses; all outlive it. A single node needs neither `send` nor `to_node`.
  struct Services {
    lmdb_store::ReadPool& read_pool;
    lmdb_store::FlushThread& flush_thread;
    lmdb_store::Completions& completions;  // drained by the worker
    // Sends to another replica of the group. The entries are views that end with the call.
    std::function<void(const consensus::Message&)> send = {};
    // Returns the buffer for messages to that node, or nullptr if it is not connected.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node = {};
    Platform& platform = current_platform();
    // As `to_node`, for small messages that may overtake the others.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node_urgently = to_node;
    // As `to_node` for a connected node, for messages with large records. It may be empty.
    std::function<cluster::OutgoingBytes&(std::string_view node)> to_node_sharing = {};
  };

  // --- starting and stopping
  // Opens or creates the shard's files in the directory. Call replay() for each journal entry next, then start().
  static Result<std::unique_ptr<Shard>> open(ShardId id, const std::string& directory, Services services,
                                             const Options& options);
  ~Shard();
  // LMDB contains the journal entries up to here.
  lmdb_store::Position flushed_position() const;
  Result<> replay(uint8_t entry_type, uint64_t position, std::string_view payload);
  // `journal` outlives the shard. `tail_cut`: recovery has discarded entries that had been written, so a single node's
  // log gets a new identity (docs/internals/model.md, "Identities").
  Result<> start(lmdb_store::Journal& journal, bool tail_cut = false);
  // Ends a running flush, and with `flush` writes the remaining rows on this thread. If that takes until the deadline,
  // a time of monotonic_ms(), it fails and leaves them to the journal.
  Result<> close(bool flush, int64_t deadline_ms = INT64_MAX);
  // Destroys a closed shard without blocking the worker: the flush thread frees its keys and closes its data file. Do
  // not open the directory again before `done` is called on this thread. Precondition: the read pool has no job of it.
  static void destroy(std::unique_ptr<Shard> shard, std::function<void()> done);

  ShardId id() const { return state_.id; }
  bool clustered() const { return clustered_; }
  lmdb_store::Keyspace& keyspace() { return *state_.keyspace; }
  const HybridClock& clock() const { return state_.clock; }

  // --- commands
  // Whether commands of that level can be evaluated here now.
  bool serves(Level level) const;
  // Clients' writes must wait: for credit, for eviction or expiry, or for the journal's next segment.
  bool overloaded(Level level = Level::kStrong) const {
    const lmdb_store::WriteCredit& credit = state_.keyspace->credit();
    const bool has_credit =
        level == Level::kStrong ? credit.allows(lmdb_store::Flow::kClients) : credit.allows_weak_writes();
    return awaits_removals_ || !has_credit || journal().starved();
  }
  // It waits for something that does not wake it, or has proposed something that is not sent yet.
  bool must_be_polled() const;
  // Precondition: it has started.
  const lmdb_store::Journal& journal() const { return *state_.journal; }
  CommandRunner commands() { return CommandRunner(parts_); }
  ShardTransaction transaction(Level level);
  RecordCommitter& records() { return records_; }
  // As commands of that level see it.
  DatabaseMap database_map(Level level);
  // Of the applied state, for Join::kPick. `database` is the client's number.
  uint64_t keys_in(Database database) { return state_.shown_keys(database_map(Level::kLocal).stored(database)); }
  KeyDigests& digests();
  LockGate& lock_gate();
  Participant& participant();
  // Whether min-replicas-to-write refuses the writes of clients.
  bool lacks_min_replicas() const;
  // --- splits and merges
  // See ShardState. By default the shard takes all its keys for its own.
  void set_slots(SlotRange shown, SlotRange active);
  void set_in_transfer(bool in_transfer) { state_.in_transfer = in_transfer; }
  SlotRange slots() const { return state_.slots; }
  // See run_transfer_step().
  CommandResult transfer_step(std::string_view request, int64_t now_ms, resp::OutputBuffer& out);

  // --- rows
  ColdAttempt& cold_attempt();
  // After TaskOutcome::kFetch: reads the missing rows, inline or by the pool. It then calls `ready` on this thread,
  // perhaps before it returns.
  void fetch(std::function<void()> ready);
  // Starts to read the missing rows of a command that will run later.
  void prefetch(Call call, Level level);

  // --- following changes
  // See RecordObservers::add().
  void add_observer(RecordObserver& observer);
  ChangeNotices& notices() { return notices_; }
  // The classes of keyspace notifications that results include (event.h).
  void want_events(uint32_t classes);

  // --- background work
  // Call it once per loop iteration, after the journal was written. It does bounded slices of expiry, eviction, bulk
  // writes and flushing. Returns true if there is more to do soon.
  bool turn(int64_t now_ms);
  // Flushes everything durably, and then calls `done` on this thread.
  void checkpoint(std::function<void(Result<>)> done);
  BulkApplier& bulk_applier();
  StoreMaintenance& maintenance();
  // The keys that another replica has read, or its memory limit (evictor.h).
  void add_shared_reads(std::string_view reads);
  // Reports the keys that were read here now, ahead of any later message.
  void share_reads();

  // --- settings
  // Call it when appendfsync changes.
  void set_tail_may_be_lost(bool may_be_lost);
  // Takes the options that may change at run time: backlog_limit, log_bytes and renewal_timeout_ms.
  void set_group_limits(const GroupOptions& group);
  void configure_eviction(const EvictionOptions& options);
  void configure_min_replicas(const MinReplicasOptions& options);
  // DEBUG SET-ACTIVE-EXPIRE.
  void set_active_expiry(bool on);
  // CLIENT PAUSE: expired keys are hidden but not removed.
  void pause_expiry(bool paused);
  // The argument outlives the shard.
  void set_active_protocol(const ActiveProtocol& of_node);

  // --- this node's replica. Do not keep these four values across found() or delete_replica().
  ReplicaView replica() const { return ReplicaView(state_); }
  ReplicaClocks clocks() const { return ReplicaClocks(state_); }
  ReplicaDriver driver() { return ReplicaDriver(state_); }
  // Precondition: replica().exists().
  ReplicaControl control() { return ReplicaControl(state_); }

  // The replica's durable Raft id; nullopt if it has not been created.
  std::optional<consensus::PeerId> founded_as() const;
  // Creates the replica, whose log begins with `configuration`. It is durable on return. Call it after start().
  // `replaces_disk`: an earlier disk of this node may have acknowledged writes.
  Result<> found(consensus::PeerId self, LogId log, const consensus::Configuration& configuration,
                 bool replaces_disk = false);
  // Forgets the replica and its keys; the next flush erases them. Preconditions: no reply waits for the replica, it is
  // no home replica, and no flush is under way.
  void delete_replica();
  bool is_erasing() const;
  // Whether the replica evaluates weak commands. During a move, those that come or go do not.
  bool coordinates() const;
  void set_coordinates(bool on);
  // The identity of the shard's Raft log; LogId{} until it is known. A node without a replica learns it by set_log().
  LogId log() const { return state_.log; }
  void set_log(LogId log);
  // Call it whenever the placement has changed, after found() or set_log().
  Result<> set_preference_list(PreferenceList nodes);
  // nullptr until then.
  ShardQuorums* quorums();

  // --- reports
  ShardStatus status() const;
  using Stats = ShardStats;
  // Of the indexes for eviction and expiry, the locks and the change notices.
  uint64_t table_memory_bytes() const;
  uint64_t feed_memory_bytes() const;
  const Stats& stats() const { return state_.stats; }
  backup::FeedStats feed_stats() const;
  const backup::FeedControl& feed_control() const;
  // Writes answer OOM.
  bool is_out_of_memory() const;
  // The number of reads that have met concurrent values.
  uint64_t conflicts_read() const;
  // CONFIG RESETSTAT.
  void reset_stats();

 private:
  friend struct ShardProbe;
  struct Impl;
  explicit Shard(std::unique_ptr<Impl> impl);

  std::unique_ptr<Impl> impl_;
  // These are in impl_. The path of a command reaches them without a call.
  ShardState& state_;
  CommandParts& parts_;
  RecordCommitter& records_;
  ChangeNotices& notices_;
  const bool clustered_;
  bool awaits_removals_ = false;
};

}  // namespace capstan
