// The transactions in which a shard's leader takes part: their branches, and its own decisions. Everything here ends
// with the leader's term. The next leader restores the prepared branches and the decisions from the transaction rows,
// before it evaluates a command. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <map>
#include <optional>
#include <vector>

#include "server/scripting/function_calls.h"
#include "server/shard/commands/record_observers.h"
#include "server/shard/lock_gate.h"
#include "server/shard/transactions/branch_bulk_writes.h"
#include "server/shard/transactions/branch_commands.h"
#include "server/shard/transactions/branch_messages.h"
#include "server/shard/transactions/large_guest.h"
#include "server/shard/transactions/recent_changes.h"
#include "server/shard/transactions/run_limits.h"
#include "server/table/call.h"

namespace capstan {

// How far a branch has come with the calls of a request.
struct CallProgress {
  bool is_paused = false;
  bool was_sliced = false;
  std::vector<BranchCall> calls;  // once their request has been answered as unfinished
  size_t next = 0;
  std::vector<std::string_view> words;    // of that call, if it takes a piece of a large key
  bool keeps_arguments = false;           // of that call
  std::unique_ptr<CommandState> command;  // it outlasts the request if the call exports a further part
  std::vector<CallResult> results;        // that are not sent yet
  uint64_t unsent_bytes = 0;
  uint64_t reply_bytes = 0;
  uint64_t copied_bytes = 0;

  uint64_t& bytes_of(const BranchCall& call) { return is_branch_command(*call.spec) ? copied_bytes : reply_bytes; }
  // Each message is copied several times on its way.
  bool has_many_results() const { return unsent_bytes > kMaxBatchReplyBytes / 2; }
};

// A transaction's locks and uncommitted writes in one shard.
struct Branch {
  enum class State : uint8_t {
    kOpen,  // it may vanish at any time
    kPrepared,
    kPublishing,  // it has committed, and its keys stay locked until the coordinator has delivered the messages
    kCommitted,   // its keys stay locked until record `commit_index` is applied
  };

  Branch(const TransactionId& its_id, LockAge age) : id(its_id), locks(age) {}
  ~Branch() { drop_collections(); }
  // Drops the writes and keeps the locks, so that the transaction can run again at a later time.
  void rerun_at(Hlc requested, Hlc own);
  void drop_collections();
  // Whether the write set is incomplete, or too large for one record.
  bool needs_sealing() const;
  // Keeps the words alive for the write set.
  void keep(const OwnedArguments& words);
  // An estimate. It leaves out the arguments that a task of this node holds too.
  uint64_t memory_bytes() const;

  const TransactionId id;
  LockOwner locks;
  State state = State::kOpen;
  uint32_t requests = 0;  // of BranchRequest::Kind::kCalls, that it has answered
  Hlc timestamp;
  Hlc requested_timestamp;     // the coordinator's, which differs if its clock is wrong
  int64_t last_change_ms = 0;  // of the keys of the first `dated_locks` locks
  size_t dated_locks = 0;
  int64_t opened_ms = 0;  // monotonic; 0: it was restored from its row
  int64_t heard_ms = 0;   // of the coordinator or the home shard
  bool waits_for_lock = false;
  bool has_run_write = false;  // a write command has run; a read-only shard may drop only the effects of reads
  bool asks_home = false;
  uint64_t commit_index = 0;
  uint64_t prepare_number = 0;          // orders the prepared branches; 0: it was restored from its row
  std::optional<RunLimits> run_limits;  // if the transaction is a run

  // --- between evaluations (OpenBranch)
  std::vector<OwnedArguments> arguments;  // of the calls so far; the members below view them
  uint64_t argument_bytes = 0;
  std::optional<WriteSet> writes;                // nullopt before the first
  ChangedKeys::Cache collections;                // and strings, with many changes
  Clock seen;                                    // covers the versions of its keys that it has seen
  uint64_t seen_index = 0;                       // the last record of log R that was applied when it saw them
  size_t locked_effects = 0;                     // so many of the write set's keys are known to have an exclusive lock
  absl::flat_hash_set<std::string_view> guests;  // of the command that runs
  scripting::FunctionCalls function_calls;       // they are undone unless the branch commits

  // --- work in slices (BranchWork)
  CallProgress progress;
  BranchBulkWrites bulk_writes;
  std::map<std::string, LargeGuest, std::less<>> large_guests;
  bool was_sliced = false;
  bool is_sealing = false;
};

struct Decision {
  DecisionRow row;
  uint64_t index = 0;    // of its record; 0: it was restored from its row
  int64_t since_ms = 0;  // monotonic
  bool being_sent = false;
};

class BranchTable final : private LockOwners, private RecordObserver {
 public:
  // The references outlive the object, which becomes the guard's LockOwners.
  BranchTable(ShardState& shard, LockTable& locks, LockGate& guard, RecordObservers& observers);

  // Follows a change of term. Call it before any other method. Throws lmdb_store::DamagedData if a row is unreadable.
  void load_locks() override;
  bool is_loaded() const { return loaded_ != Loaded::kNo; }
  // Call it once per loop iteration.
  void turn();

  // --- branches
  // Returns nullptr if there is none.
  Branch* find(const TransactionId& id);
  Branch& open(const TransactionId& id, LockAge age, Hlc timestamp);
  // Releases the locks, and drops the writes.
  void erase(const Branch& branch);
  // The same, but not before record Branch::commit_index is applied.
  void release(Branch& branch);
  // Replaces a prepared branch by what its applied row says. May throw lmdb_store::DamagedData.
  void restore(TransactionId id);
  std::map<TransactionId, Branch>& branches() { return branches_; }
  // The sum of Branch::memory_bytes().
  uint64_t memory_bytes() const;

  // Precondition: the branch is open, waits for no lock, and is not being evaluated.
  TimeWindow window_of(Branch& branch) const;
  // The earliest time at which an open branch evaluates; INT64_MAX if there is none.
  int64_t oldest_time_ms() const;

  // Whether an open branch does large work, whose end is worth waiting for.
  bool works_in_slices() const;

  void mark_prepared(Branch& branch);
  void mark_publishing(Branch& branch);
  // Whether a STRONG scan has to wait for a branch that had prepared when the scan arrived. Other shards may show that
  // transaction already, or its messages may be under way. `arrival` is 0 at first, and the caller keeps it between
  // attempts.
  bool delays_scan(uint64_t& arrival);

  // --- decisions
  std::map<TransactionId, Decision>& decisions() { return decisions_; }
  // All participants have applied it, so its row may be removed.
  void forget(const TransactionId& id);
  std::vector<TransactionId>& forgotten() { return forgotten_; }

 private:
  void abort_open() override;
  bool any_prepared() const override;
  bool wants_records() const override { return !branches_.empty(); }
  void on_proposal(const Record& record, bool /*by_write*/) override { note_changes(record); }
  void on_applied(const Record& record) override;
  void note_changes(const Record& record);
  void clear();
  void read_rows();
  std::string_view read_row(const TransactionRowName& name);
  void end_read();
  WriteSet decode_writes(const PreparedRow& row) const;

  ShardState& shard_;
  LockTable& locks_;
  LockGate& guard_;
  RecordObservers& observers_;
  Evaluation reader_;
  consensus::Term term_ = 0;  // 0: this replica does not lead
  // A new leader on a full disk serves reads before it has applied what it inherited, and must load again afterwards.
  enum class Loaded : uint8_t { kNo, kForReads, kYes } loaded_ = Loaded::kNo;
  std::map<TransactionId, Branch> branches_;
  std::vector<TransactionId> committed_;  // branches in that state
  std::map<TransactionId, Decision> decisions_;
  std::vector<TransactionId> forgotten_;
  RecentChanges changes_;
  uint64_t next_prepare_ = 1;
};

}  // namespace capstan
