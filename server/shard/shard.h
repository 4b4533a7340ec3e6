// A shard on the worker that owns it: the only place where the logs meet. Commands are evaluated here, their net effect
// becomes a record of log R, is appended to the worker's journal batch and joined into the keyspace at once; the worker
// writes the batch at the end of the loop turn and only then lets the replies go. With one voter (this node) a record
// is committed when the journal has it (written, or synced with appendfsync always); there is nothing to take back,
// because a journal that cannot be written stops the node.
//
// In a cluster the shard's Raft group agrees on log R (group_member.h): only its leader evaluates STRONG commands, on
// applied and pending state, and a reply may have to wait (Outcome::kHeld) until its record commits.
//
// The work is done by CommandRunner, ShardRecovery, FlushScheduler, ActiveExpiry and ShardQuorums. All methods are
// called on the owning worker's thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/hlc.h"
#include "base/result.h"
#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/journal/journal.h"
#include "lmdb-store/keyspace/flush_thread.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "server/backup/feed_stats.h"
#include "server/replication/group_member.h"
#include "server/replication/replication_log.h"
#include "server/replication/shard_status.h"
#include "server/shard/change_notices.h"
#include "server/shard/shard_platform.h"
#include "server/shard/shard_state.h"
#include "server/table/command.h"
#include "server/table/level.h"
#include "server/table/once.h"

namespace capstan {

class BulkApplier;
class BulkGuard;
class MemoryBudget;
class ShardQuorums;
class StoreMaintenance;
struct EvictionOptions;

class Shard {
 public:
  // Of a node of a cluster.
  struct GroupOptions {
    consensus::Options consensus;  // without its self
    uint64_t log_bytes = uint64_t{64} << 20;
    uint64_t pinned_bytes = UINT64_MAX;   // Replica::Services
    int64_t max_clock_skew_ms = 500;      // GroupMember::Options
    uint64_t backlog_limit = UINT64_MAX;  // until set_backlog_limit()
    bool adopts_single_node = false;      // found() may continue the data of a single node
  };
  struct Options {
    lmdb_store::Keyspace::Options keyspace;
    uint64_t journal_limit = uint64_t{4} << 30;  // bytes of unreleased journal from which a flush starts
    // A tail of log R that was written but not synced may be lost when the system crashes (appendfsync everysec, no).
    bool tail_may_be_lost = true;
    // The identity of this boot of the system; empty: ask the system.
    std::string boot;
    std::optional<GroupOptions> group;  // nullopt: one voter, this node
    // Of the rows of one flush job. While the job reads them they cannot be changed in place.
    uint64_t flush_job_bytes = uint64_t{32} << 20;
    uint64_t recovery_window_bytes = WriterRecovery::kWindowBytes;
    std::shared_ptr<MemoryBudget> memory;  // of the node; nullptr: the shard has maxmemory to itself
  };
  // What a shard uses of its worker; all outlive it.
  struct Services {
    lmdb_store::ReadPool& read_pool;
    lmdb_store::FlushThread& flush_thread;
    lmdb_store::Completions& completions;  // drained by the worker
    // To another replica of the group; entries are views that end with the call. Unused with one voter.
    std::function<void(const consensus::Message&)> send = {};
    // Where messages for a node of that name are appended; nullptr: it is not connected. The same.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node = {};
    // A writer's record was joined; its views end with the call. The same.
    std::function<void(const Record&)> joined = {};
    ShardPlatform& platform = system_platform();
  };

  // Opens or creates the shard's environment under directory. Journal entries are then fed by replay(), in order,
  // before the first command.
  static Result<std::unique_ptr<Shard>> open(ShardId id, const std::string& directory, Services services,
                                             const Options& options);
  ~Shard();

  Result<> replay(uint8_t entry_type, uint64_t position, std::string_view payload);
  // What LMDB contains of the journals: for the recovery, which comes before start().
  lmdb_store::Position flushed_position() const;
  // After the last replay(). The journal of this start; outlives the shard. tail_cut: the recovery cut off entries that
  // had been written; log R then gets a new identity (model, "Identities").
  Result<> start(lmdb_store::Journal& journal, bool tail_cut = false);
  // When appendfsync changes.
  void set_tail_may_be_lost(bool may_be_lost);
  // This shard's share of backlog-limit.
  void set_backlog_limit(uint64_t bytes);
  void configure_eviction(const EvictionOptions& options);
  // The keys that another replica has read, or its limit (evictor.h).
  void add_shared_reads(std::string_view reads);

  // Evaluates one command as one record. Before anything else it makes sure that the rows of its keys are in memory:
  // kFetch if not. On kDone the reply is written (to be released after the journal's write of this turn) and the effect
  // is appended and joined. A write that the journal or memory has no room for answers -MISCONF or -OVERLOADED.
  // kHeld: as kDone, but the reply has to be taken back from the connection and held until fate(completion()) is known.
  // kWait: nothing was done, because a bulk write has locked a key; BulkGuard::should_retry() tells when to try again.
  // With call.once a repetition is answered with what is remembered, instead.
  // Precondition: serves(level).
  Outcome run(const CommandSpec& spec, Call& call, Level level);
  // The same for a command that cannot wait for rows: what is not in memory is read at once. Never kFetch.
  Outcome run_at_once(const CommandSpec& spec, Call& call, Level level);

  // One atomic record of several commands (EXEC): all between begin() and end() see each other's effects.
  // resident(): run's first step alone, for every command before begin(); false: call fetch() and try again later.
  bool resident(const CommandSpec& spec, const Call& call, Level level);
  // The same of one command more, so that the missing rows of all are read together.
  bool also_resident(const CommandSpec& spec, const Call& call, Level level);
  // A transaction's command writes to what somebody is reading, a piece per turn: try again in the next one.
  bool waits_for_reader(const CommandSpec& spec, const Call& call);
  Result<> begin_transaction(Level level, int64_t now_ms, bool writes);
  Outcome run_in_transaction(const CommandSpec& spec, Call& call);
  // What is remembered of the client; nullopt: nothing. And what is to be: part of the transaction's record.
  std::optional<Remembered> recall(const RequestId& id);
  void remember(const RequestId& id, const Remembered& result);
  // kDone or kHeld. kWait, or an error (the journal has no room): nothing of the transaction took effect.
  Result<Outcome> end_transaction();
  // Instead of end_transaction(): nothing takes effect.
  void discard_transaction();

  // The effect of the command or transaction that was evaluated last. Valid as long as its arguments, and until the
  // next one begins.
  const Record& last_record() const;
  Evaluation& last_evaluation();

  // Before a reply that says that a command has found nothing up to now: kDone, or kHeld as of a command.
  Outcome confirm(Level level);

  // What the reply of the last command or transaction waits for, and whether that has happened.
  const Completion& completion() const;
  ReplyFate fate(const Completion& completion) const;

  // Whether commands of that level can be evaluated here now.
  bool serves(Level level) const;
  // Whether every record of a clock from a client or another node is applied here, or is lost for good.
  bool has_applied(const Clock& clock) const;

  // After kFetch, or resident() == false: reads the missing rows (inline or by the pool) and then calls ready, on this
  // thread, perhaps before it returns.
  void fetch(std::function<void()> ready);

  // The key's digest as WATCH remembers it (0 for a missing or expired key); nullopt: fetch() first.
  std::optional<uint64_t> digest(const KeyRef& key, Level level, int64_t now_ms);
  // The digest of the key's applied state, also if it has expired; nullopt: its row is not in memory, or locked.
  std::optional<uint64_t> applied_digest(const KeyRef& key);

  // Called once per loop turn after the batch was written: bounded slices of background work (expiry, eviction, marking
  // flushed rows, starting a flush). True if there is more to do soon (the worker then does not sleep long).
  bool turn(int64_t now_ms);
  // Expires keys in the background (DEBUG SET-ACTIVE-EXPIRE).
  void set_active_expiry(bool on);
  // CLIENT PAUSE: expired keys are hidden but not removed.
  void pause_expiry(bool paused);
  // A write would have to wait for memory or for the journal's next segment: writers should be parked.
  bool overloaded() const;

  BulkGuard& bulk_guard();
  BulkApplier& bulk_applier();
  StoreMaintenance& maintenance();
  // A durable checkpoint: flushes everything; done(result) is called on this thread.
  void checkpoint(std::function<void(Result<>)> done);
  // Waits for the flush that is under way, and, if asked to, flushes the rest (shutdown, on this thread, may block).
  Result<> close(bool flush);

  // --- in a cluster
  bool clustered() const { return clustered_; }
  // The protocol version that all nodes support.
  void set_protocol_version(ProtocolVersion version);
  ProtocolVersion protocol_version() const;
  // The peer that this replica is, durably; nullopt: its group has not been founded here.
  std::optional<consensus::PeerId> founded_as() const;
  // Creates this node's replica, whose log begins with `configuration`. Durable when it returns. After start().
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
  // Another nodes' shard: only its name is known here.
  void set_log(LogId log);
  // The shard's log R; LogId{}: not known yet.
  LogId log() const;
  // nullptr: one voter, or not founded, or other nodes hold the shard.
  GroupMember* member();
  // Call it whenever the placement has changed, after found() or set_log().
  Result<> set_preference_list(PreferenceList nodes);
  // nullptr until then.
  ShardQuorums* quorums();
  ShardStatus status() const;

  // --- keyspace notifications
  // Classes of which events are kept (event.h).
  void want_events(uint32_t classes);
  // What the last command, transaction or turn did, if it took effect; to be taken before the next one.
  std::vector<Event>& events();
  ChangeNotices& notices() { return notices_; }

  ShardId id() const;
  const HybridClock& clock() const;
  lmdb_store::Keyspace& keyspace();
  using Stats = ShardStats;
  const Stats& stats() const;
  backup::FeedStats feed_stats() const;
  // CONFIG RESETSTAT: of what clients did.
  void reset_stats();

 private:
  struct Impl;
  explicit Shard(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
  const bool clustered_;
  ChangeNotices& notices_;
};

}  // namespace capstan
