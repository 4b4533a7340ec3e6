// The requests of a transaction's coordinator to a participant, and the replies. Pure values.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "resp/writer.h"
#include "server/eval/event.h"
#include "server/eval/lock_table.h"
#include "server/eval/time_window.h"
#include "server/eval/transaction_rows.h"
#include "server/table/command.h"
#include "server/table/owned_arguments.h"
#include "server/table/request_options.h"

namespace capstan {

// Beyond this, the requests of a batch run one by one, so that each client's own limit applies.
inline constexpr size_t kMaxBatchReplyBytes = size_t{4} << 20;
inline constexpr std::string_view kBatchTooLarge = "ERR the requests of a batch are too large";
// How peer messages say that a run returns. Only their encoders and decoders use it.
inline constexpr std::string_view kRunReturnedError = "ERR the requests cannot run together";

// A copy of a key of another shard (key_copy.h). It exists for the duration of one call.
struct GuestKey {
  std::string name;
  std::string copy;  // kLargePrefix if it has arrived in pieces
};

// A destination in another shard. The call replies an ExportedResult, and is repeated for each further part.
struct ExportedKey {
  size_t position = 0;  // in the arguments
  Database database = 0;
};

// One command for a branch: a row of the command table, or one of branch_commands.h.
struct BranchCall {
  const CommandSpec* spec = nullptr;
  Database database = 0;
  resp::Protocol protocol = resp::Protocol::kResp2;
  bool from_script = false;
  OwnedArguments arguments;
  std::vector<GuestKey> guests;
  std::optional<ExportedKey> exports = {};
  uint32_t position = 0;  // not sent: of the transaction's command that makes the call
};

struct CallResult {
  std::string reply;                      // empty if keys are missing
  uint64_t weight = 0;                    // for Join::kPick
  std::vector<std::string> missing_keys;  // of other shards; the call had no effect, and needs them as guests
  std::string events = {};                // in a run; see take_events()
};

void encode_events(std::span<const Event> events, Encoder& out);
// Encodes the events, and removes them.
std::string take_events(std::vector<Event>& events);
// Returns false if the bytes are malformed. The events' names view them.
bool decode_events(std::string_view bytes, std::vector<Event>& out);

// The part that all requests of a transaction have.
struct TransactionHeader {
  TransactionId id;
  LockAge age;
  Hlc timestamp;  // with which all branches evaluate. A branch that gets a new one drops its writes.
  uint64_t max_reply_bytes = resp::Writer::kNoLimit;
  bool is_batch = false;  // it has the requests of several clients
  // For client tracking. A batch names no client, unless it is one run of a tracking client.
  std::string client_node;
  uint64_t client = 0;
  uint64_t table_epoch = 1;     // of the slot table by which the coordinator routes
  RequestOptions options = {};  // see RequestOptions::for_branches()
  // A batch of one or more runs. The coordinator publishes its events, and its scans take no locks.
  bool is_run = false;
  bool in_slices = false;  // branches may pause, and copy keys in pieces

  // A batch that meets large work fails, and its requests run alone.
  bool may_pause() const { return in_slices && !is_batch; }
};

// A branch that fails with it has waited for a bulk write that makes progress. The transaction is tried again.
inline constexpr std::string_view kBulkWriteError = "TRYAGAIN a large write to the key is still being applied";

struct BranchRequest {
  enum class Kind : uint8_t {
    kCalls,    // locks the calls' keys and evaluates them
    kPrepare,  // a writer stores its write set and its locks; a reader confirms them and ends
    kDecide,   // commits the branch in one record, with the decision if there are participants
    kCommit,   // applies a prepared write set, or releases the locks that a committed branch has kept
    kAbort,
    kStatus,  // asks the home shard what has become of the transaction
  };

  Kind kind = Kind::kCalls;
  TransactionHeader header;
  // --- kCalls
  uint32_t number = 0;  // counts the branch's requests from 1
  std::vector<BranchCall> calls;
  bool denies_oom = false;
  bool seals = false;         // it has no calls, and completes the branch's bulk writes
  bool then_prepare = false;  // if the branch has writes
  int64_t age_ms = 0;         // since the timestamp
  int64_t patience_ms = 0;    // how long it may wait for locks
  // --- kDecide and kCommit
  Hlc commit_time;  // for kDecide the earliest possible one
  std::vector<ShardId> participants;
  // The branch keeps its locks until a kCommit without this flag. Nodes before protocol version 9 ignore the flag.
  bool keeps_locks = false;
  // On a single node the reply waits for the journal's sync.
  bool durable = false;

  // Not sent. For the record of kDecide at the home shard (execution/forwarding/receipts.h).
  std::string receipts = {};

  // --- not sent: the participant's notes between attempts
  int64_t arrived_ms = 0;  // 0: there was no attempt yet
  bool has_yielded = false;
  bool was_parked = false;       // it has waited for write credit, which restarts a default timeout
  uint64_t prepared_before = 0;  // for BranchTable::delays_scan()

  // The flags of the calls' commands.
  uint32_t flags() const;
  // Whether a second copy is harmless.
  bool is_idempotent() const { return kind >= Kind::kCommit; }
  size_t bytes() const;
  void encode(Encoder& out) const;
  static BranchRequest decode(Decoder& in);
};

inline constexpr std::string_view kMalformedReplyError = "UNCERTAIN a shard has sent a malformed reply";

struct BranchReply {
  enum class Status : uint8_t {
    kOpen,  // the branch holds its locks; to kStatus: the transaction is running
    kPrepared,
    kCommitted,  // also of a reader that has ended
    kAborted,    // the branch is gone or has met an older transaction; a new attempt may succeed
    kFailed,     // the branch is gone or the request has failed, and `error` is for the client
    kReturned,   // the branch is gone, because the run's commands would not behave as they do one by one
  };

  Status status = Status::kAborted;
  bool writes = false;
  Hlc time;      // of the prepare or the commit
  Dot position;  // the record of log R that a later read must have applied
  std::string error;
  std::vector<CallResult> results;
  std::optional<TimeWindow> window;  // of all calls so far, by the coordinator's clock
  // --- with TransactionHeader::in_slices
  bool unfinished = false;     // it has the results so far, and a request without calls continues the work
  bool needs_sealing = false;  // before the branch prepares or decides
  bool was_sliced =
      false;  // it did a part of large work, or was parked; with kAborted: a weak write has ended large work

  // It begins with '+', so that it differs from an error of the executor.
  std::string encode() const;
  // Such an error becomes kFailed, and so do malformed bytes.
  static BranchReply decode(std::string_view bytes);
  static BranchReply failed(std::string_view error) { return {.status = Status::kFailed, .error = std::string(error)}; }
};

}  // namespace capstan
