// A command on its way to a shard, or waiting there, apart from the connection that it came from.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "cluster/map/slot_table.h"
#include "consensus/types.h"
#include "formats/protocol/error_table.h"
#include "quorum/model/clock.h"
#include "quorum/quorums/coordinator.h"
#include "resp/writer.h"
#include "server/execution/fetch_budget.h"
#include "server/execution/lazy_part.h"
#include "server/execution/request_deadline.h"
#include "server/shard/transactions/branch_messages.h"
#include "server/stats/task_trace.h"
#include "server/table/call.h"
#include "server/table/level.h"
#include "server/table/once.h"
#include "server/table/owned_arguments.h"
#include "server/table/request_options.h"
#include "server/table/router.h"

namespace capstan {

class ClientHost;

// Where a reply goes: to a connection's place for it (Connection::open_place), or to one part of that.
struct ReplyAddress {
  uint32_t worker = 0;
  uint32_t part = 0;
  uint64_t client = 0;
  uint64_t place = 0;
  bool operator==(const ReplyAddress&) const = default;
};

// Who sent a request, and how to answer it.
struct RequestOrigin {
  ReplyAddress reply_to;
  Database database = 0;
  resp::Protocol protocol = resp::Protocol::kResp2;
  size_t max_reply_bytes = resp::Writer::kNoLimit;
  RequestOptions options = {};
  bool wrote_weakly = false;  // the connection has made weak writes
  bool tracks_keys = false;   // CLIENT TRACKING: STRONG reads go to the leader, which invalidates their keys
  bool needs_leader = false;  // the dispatcher has decided against reading at this follower
  bool was_queued = false;    // at its connection, where later requests may have passed it
  int64_t arrived_ms = 0;     // at this node; 0: the request shares no time with the others of its connection

  bool operator==(const RequestOrigin&) const = default;
  resp::Writer reply_writer(resp::OutputBuffer& out) const { return {out, protocol, max_reply_bytes}; }
};

// One command of a transaction's shard part.
struct TransactionCommand {
  const CommandSpec* spec = nullptr;
  Database database = 0;
  OwnedArguments arguments;
};

struct WatchedKey {
  Database database = 0;
  std::string name;
  uint64_t digest = 0;
};

// EXEC's shard part: one atomic record, if no watched key has changed.
struct Transaction {
  std::vector<TransactionCommand> commands;
  std::vector<WatchedKey> watched;
  // When it has run: its commands' replies, one behind the other, and where each ends.
  bool aborted = false;  // a watched key had changed
  bool refused = false;  // as a whole: the reply is the one error that says why
  std::string instead;   // of the replies, if it took effect but missed its quorum or its reply limit
  std::vector<size_t> reply_ends;
  std::string replies = {};  // what on_done gets a view of, and may free early
};

// The commands of consecutive requests of one connection, as one transaction with locks (docs/internals/model.md,
// "Runs").
struct Run {
  enum class Ending : uint8_t {
    kReturned,   // no effect: the requests go back into their connection's queue
    kCommitted,  // the reply consists of the commands' replies, and then the error if a write quorum was missed
    kUncertain,  // it may have committed, and the reply is the error for its writes
  };

  // Of a request with STRONG ID.
  struct Identity {
    uint32_t first_command = 0;
    uint32_t commands = 0;
    bool is_block = false;  // MULTI
    RequestId id;
    uint64_t hash = 0;
  };

  std::vector<TransactionCommand> commands;
  std::vector<Identity> identities = {};
  Ending ending = Ending::kReturned;    // until it has committed or failed
  std::vector<size_t> reply_ends = {};  // with kCommitted: where each command's reply ends
  uint8_t conflicts = 0;                // attempts that it has lost at a home on this node
  // A byte for each command: 1 if it is a read that its connection can repeat alone.
  std::string lone_reads = {};
};

// WATCH's shard part: keys in, digests out (in the reply, 8 bytes each).
struct DigestRequest {
  std::vector<WatchedKey> keys;
};

// WAIT's shard part: how many other nodes have what is committed, on their disks.
struct HoldersRequest {
  uint64_t index = 0;  // in log R, up to where; 0: the leader fills in what is committed when it is asked
  uint32_t holders = 0;
};

// A step of a split or merge (server/shard/resharding/transfer_messages.h).
struct TransferStep {
  std::string request;   // encoded
  bool imports = false;  // it waits for memory, like a client's write
};

// How a blocking command ends without an element. kAbandoned: no client will see the reply, so STRONG ID does not
// remember it, and a repetition goes on waiting.
enum class Unblock : uint8_t { kNo, kAsTimeout, kWithError, kAbandoned };

using ShardClocks = std::map<ShardId, Clock>;

// The part of a task that waits for elements (Outcome::kBlock).
struct BlockingPart {
  int64_t since_ms = 0;  // when the task first blocked, on any node; 0: it has not
  uint64_t number = 0;   // orders the tasks that blocked on this node in the same millisecond
  Unblock unblock = Unblock::kNo;
  // Set for a probe (client/spanning_waits.h): how long its command had waited before.
  std::optional<int64_t> probe_waited_ms;
};

// A transaction that was found in the log after its coordinator's answer was lost.
struct DecidedTransaction {
  TransactionId id;
  Hlc commit_time;
  std::vector<ShardId> shards;
  Remembered result;
  std::string events;  // encoded; the former coordinator may not have published them
};

// The part of a task that runs, or may have to run, as a transaction with locks.
struct SpanningPart {
  bool tentative = false;   // STRONG ID does not remember that this blocking command found nothing
  uint8_t conversions = 0;  // how often the script has started in one shard, and turned out to need a transaction
  // The client's unsettled weak writes, which the transaction has to see. nullptr: not collected.
  std::unique_ptr<ShardClocks> earlier_writes;
  // For DBSIZE or the like with an ID on the redirect port: the slots that the client's node leads. nullptr: all.
  std::unique_ptr<std::vector<SlotRange>> covered_slots;
  // The log positions of the transaction's records, which the client's later commands have to see.
  std::vector<std::pair<ShardId, Dot>> positions;
  std::unique_ptr<DecidedTransaction> decided;  // only its commits remain to be done
};

// How recent a replica must be to run a task. Plain reads and writes use this part, so it is not allocated separately.
struct FreshnessPart {
  // The clock that the replica must have applied: the client's earlier writes and, with SESSION, its earlier reads.
  // nullopt: there is none, or it is not known yet.
  std::optional<Clock> seen;
  uint64_t chain = 0;              // the first of the unanswered calls that this one follows (Forwarder); 0: none
  int64_t current_since_ns = -1;   // MAXAGE as a time, fixed at the first attempt; -1: not yet
  uint64_t read_index_ticket = 0;  // for a STRONG read that this follower hopes to evaluate; 0: none
  uint64_t prepared_before = 0;    // for BranchTable::delays_scan()
  ReadTicket read_ticket;          // for a quorum read
  DatabaseMap probed_databases;    // by which read_ticket names its keys

  // For a weak write with W above 1.
  struct BeforeWrite {
    int64_t queued_ms = INT64_MAX;      // when it joined its connection's queue, on the boot clock
    int64_t patience_ends_ms = 0;       // for strong_entry and a read for lag; 0: the replica has not seen the write
    consensus::Index strong_entry = 0;  // the last Raft entry for its keys that was unapplied when the write came
    bool reads_for_lag = false;         // it has a read quorum only because the replica lags
    bool skips_read = false;            // an earlier round has served its optional read, or R cannot be met
  };
  BeforeWrite before_write;
};

// Adds bytes to a sum until it is destroyed.
struct SubtractBytes {
  uint64_t bytes = 0;
  void operator()(uint64_t* sum) const { *sum -= bytes; }
};
using CountedBytes = std::unique_ptr<uint64_t, SubtractBytes>;

// The part of a task that another node has sent (forwarding.h). The reply goes to that node instead of a worker.
struct RemotePart {
  unsigned node = 0;
  bool batched = false;        // the call came in a batch, so its node can read the answer in one (call_batches.h)
  bool has_options = false;    // that batch had options
  std::optional<Clock> shown;  // the applied clock right after a weak write was evaluated
  CountedBytes memory = {};    // a local task counts towards its connection instead
};

// Identifies a forwarded STRONG task in the Raft log, however often it is sent (docs/internals/model.md, "Lost calls").
struct CallTicket {
  uint64_t caller = 0;       // names the connection and the start of its node
  uint64_t number = 0;       // rises in the connection's order; 0: the task has no ticket
  consensus::Term term = 0;  // of the only leader that may run this copy
  // Its receipt can only be behind this index, and in this term or a later one.
  consensus::Index since = 0;
  consensus::Term since_term = 0;
  uint64_t expected_hash = 0;  // for a repeated read: of its first reply; 0: any reply is right
  bool follows_calls = false;  // its connection had other calls unanswered
  bool is_lost = false;        // an earlier copy may have run
};

struct Task : RequestOrigin {
  using Payload = std::variant<OwnedArguments, Transaction, Run, DigestRequest, HoldersRequest,
                               std::unique_ptr<BranchRequest>, TransferStep>;

  ShardId shard = 0;
  Consistency consistency;            // with the defaults filled in (ConsistencyRules)
  const CommandSpec* spec = nullptr;  // of a transaction: EXEC's; nullptr for a run or an internal task
  Payload payload;
  std::shared_ptr<const acl::ScriptCaller> caller;  // if it has scripts of a restricted user
  // What to do with the outcome, on the worker of reply_to, instead of delivering the reply there.
  std::move_only_function<void(ClientHost&, Task&, std::string_view reply)> on_done;
  std::unique_ptr<TaskTrace> trace;  // if it is sampled

  bool spans = false;            // it runs as a transaction with locks, and `shard` is its home
  bool was_weak = false;         // until it turned out to need such a transaction
  bool pinned = false;           // it was meant for one node, and fails instead of running anywhere else
  bool forwarded = false;        // it was sent to another node before
  bool client_departed = false;  // the connection has closed, at least for sending
  bool is_abandoned = false;     // see DepartedClients::abandon()

  LazyPart<BlockingPart> blocking;
  LazyPart<SpanningPart> spanning;
  std::optional<RemotePart> remote;
  FreshnessPart freshness;
  CallTicket ticket;

  // While it waits.
  std::unique_ptr<LockOwner> reservations;
  std::unique_ptr<CommandState> state;
  RequestDeadline deadline;  // started by the first executor that gets the task
  size_t argument_bytes = 0;
  FetchBudget fetches;
  int64_t elapsed_ns = 0;

  Level level() const { return consistency.level; }
  // The calling node can ask the log for the outcome.
  bool is_ticketed_call() const { return remote && ticket.number != 0; }
  bool is_run() const { return std::holds_alternative<Run>(payload); }
  bool has_blocked() const { return blocking->since_ms != 0; }
  // Precondition: the command has returned Outcome::kBlock, here or on another node.
  Awaited& awaited() const { return static_cast<Awaited&>(*state); }
  // Drops the progress and the lock of a long read. A blocking command keeps its state.
  void restart_long_read() {
    if (!has_blocked()) state.reset();
  }
  // Returns nullptr if the payload is of another kind.
  template <typename Kind>
  Kind* as() {
    return std::get_if<Kind>(&payload);
  }
  template <typename Kind>
  const Kind* as() const {
    return std::get_if<Kind>(&payload);
  }
  BranchRequest* branch_request() const {
    const auto* const request = as<std::unique_ptr<BranchRequest>>();
    return request == nullptr ? nullptr : request->get();
  }
  // It comes from a BranchClient, and belongs to no client's session.
  bool is_internal() const { return branch_request() != nullptr || as<TransferStep>() != nullptr; }
  // WAITSETTLED asks for the digests of no keys.
  bool awaits_settling() const { return as<DigestRequest>() != nullptr && watched_keys().empty(); }
  // Precondition: the payload is a single command.
  std::span<const std::string_view> words() const { return as<OwnedArguments>()->words(); }

  // Those of a transaction or a run; otherwise none.
  std::span<const TransactionCommand> commands() const {
    if (as<Transaction>()) return as<Transaction>()->commands;
    return as<Run>() ? as<Run>()->commands : std::span<const TransactionCommand>();
  }
  // Those of a transaction or of WATCH; otherwise none.
  std::span<const WatchedKey> watched_keys() const {
    if (as<Transaction>()) return as<Transaction>()->watched;
    return as<DigestRequest>() ? as<DigestRequest>()->keys : std::span<const WatchedKey>();
  }
  // Calls f(spec, database, words) for the single command, or for each of commands().
  template <typename F>
  void for_each_command(F f) const {
    if (as<OwnedArguments>()) return f(*spec, database, words());
    for (const TransactionCommand& command : commands()) f(*command.spec, command.database, command.arguments.words());
  }
  // The flags of all its commands together. No command blocks inside a transaction.
  uint32_t flags() const {
    if (const BranchRequest* const request = branch_request()) return request->flags();
    if (const TransferStep* const step = as<TransferStep>()) return step->imports ? uint32_t{kWrite} : 0;
    if (blocking->probe_waited_ms) return (spec->flags & ~kWrite) | kReadonly;
    uint32_t all = as<DigestRequest>() ? uint32_t{kReadonly} : 0;
    for_each_command([&all](const CommandSpec& command, Database, auto) { all |= command.flags; });
    // Such a run must not be repeated.
    if (const Run* const run = as<Run>(); run != nullptr && ((all & kPubsub) != 0 || !run->identities.empty()))
      all |= kWrite;
    return as<OwnedArguments>() ? all : all & ~kBlocking;
  }
  // The command ends without an element, and its leader must remember that.
  bool remembers_unblock() const {
    return consistency.id && blocking->unblock != Unblock::kNo && blocking->unblock != Unblock::kAbandoned;
  }
  bool writes() const { return (flags() & kWrite) != 0; }
  // Whether it may be sent again when its outcome is unknown.
  bool is_repeatable() const {
    return branch_request() != nullptr ? branch_request()->is_idempotent() : is_internal() || !writes();
  }
  // Whether its record has a receipt if it is forwarded. A branch that is lost before its decision is just aborted.
  bool gets_receipt() const {
    return branch_request() != nullptr ? branch_request()->kind == BranchRequest::Kind::kDecide : !is_repeatable();
  }
  bool invokes_script() const {
    bool any = false;
    for_each_command([&any](const CommandSpec& command, Database, auto) { any |= command.is(kInvokesScript); });
    return any;
  }
};

// A run that only reads can always be repeated.
inline Run::Ending failed_run_ending(const Task& run, const ErrorClass& error) {
  return !run.writes() || error.effect == ErrorClass::Effect::kNone ? Run::Ending::kReturned : Run::Ending::kUncertain;
}

// How a request at that level is routed.
Router::Reach reach_of(Level level, bool confined);
// A request with an ID may span shards even on the redirect port. A split may separate its keys before a repetition.
bool may_span_with_id(const CommandSpec& spec);
inline bool lifts_confinement(const Consistency& consistency, const CommandSpec& spec) {
  return consistency.id && may_span_with_id(spec);
}

inline std::unique_ptr<Task> make_task(const RequestOrigin& origin, ShardId shard, Consistency consistency,
                                       const CommandSpec& spec, Task::Payload payload) {
  auto task = std::make_unique_for_overwrite<Task>();
  static_cast<RequestOrigin&>(*task) = origin;
  task->shard = shard;
  if (lifts_confinement(consistency, spec)) task->options.confined = false;
  task->consistency = std::move(consistency);
  task->spec = &spec;
  task->payload = std::move(payload);
  return task;
}

// The commands of one client for one shard take effect in order.
struct ClientShard {
  ClientShard(uint64_t its_client, ShardId its_shard) : client(its_client), shard(its_shard) {}
  explicit ClientShard(const Task& task) : client(task.reply_to.client), shard(task.shard) {}
  bool operator==(const ClientShard&) const = default;
  template <typename H>
  friend H AbslHashValue(H h, const ClientShard& key) {
    return H::combine(std::move(h), key.client, key.shard);
  }

  uint64_t client;
  ShardId shard;
};

}  // namespace capstan
