// The conditions under which a shard does not run a request as usual. Single commands, transactions and branches go
// through the same list, `CheckList` below. To add a condition, write a check and give it a place there.
// Belongs to the shard's worker.
#pragma once

#include <optional>
#include <string>

#include "formats/protocol/error_table.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/shard/commands/min_replicas.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/commands/remembered_replies.h"

namespace capstan {

struct BranchRequest;

// The points at which checks are made, in the order in which a request passes them. A transaction cannot pause once its
// record has begun, so it waits for the locks of all its commands first.
enum CheckPoint : unsigned {
  // A single command.
  kBeforeCommand = 1u << 0,  // its record has not begun
  kAtCommand = 1u << 1,
  kAfterCommand = 1u << 2,  // it has been evaluated, but not proposed
  // A transaction.
  kQueuedCommand = 1u << 3,  // each command, before the record begins
  kBeforeTransaction = 1u << 4,
  kAtTransaction = 1u << 5,
  kNestedCommand = 1u << 6,  // each command of a transaction or script, when it runs
  // The calls of one BranchRequest, before they take their locks. Each then passes kNestedCommand.
  kBranchCalls = 1u << 7,
};

struct CheckedRequest {
  uint32_t flags = 0;  // of the command, or of all commands of the transaction
  Level level = Level::kStrong;
  bool can_wait = true;  // for rows, for a long read or for another leader
  Call* call = nullptr;  // nullptr for a transaction as a whole
  RequestIdentity identity = {};
  const BranchRequest* branch = nullptr;  // at kBranchCalls

  bool has(uint32_t flag) const { return (flags & flag) != 0; }
};

// The reason why a request does not run now.
struct Objection {
  // kDone: the reply is `error` or `first_reply`. Otherwise the request has to run again later.
  Outcome outcome = Outcome::kDone;
  std::string error = {};
  std::optional<Remembered> first_reply = {};
};

// Each check names its points, and has two functions. active() is a cheap test that is false in normal operation. Only
// if it holds does object() look at the request in detail.
namespace checks {

struct Context {
  ShardState& shard;
  RecordCommitter& records;
  backup::ChangeFeed& feed;
  LockGate& lock_gate;
  const KeyUsage& usage;
  RememberedReplies& replies;
  const MinReplicas& min_replicas;
};

struct FullDisk {
  static constexpr unsigned kPoints = kBeforeCommand | kBeforeTransaction | kBranchCalls;
  static bool active(const Context& on, const CheckedRequest& request) {
    return request.has(kWrite) && !on.records.has_room();
  }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

// A write waits while a reply about its key is being written in pieces.
struct LongRead {
  static constexpr unsigned kPoints = kBeforeCommand | kQueuedCommand;
  static bool active(const Context& on, const CheckedRequest& request) {
    return request.has(kWrite) && request.can_wait && on.records.evaluation().locks().any_held();
  }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

// The shard is a standby or is being restored.
struct Standby {
  static constexpr unsigned kPoints = kAtCommand | kNestedCommand;
  static bool active(const Context& on, const CheckedRequest&) { return on.records.read_only(); }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

struct UnfinishedImport {
  static constexpr unsigned kPoints = kAtCommand | kNestedCommand;
  static bool active(const Context& on, const CheckedRequest& request) {
    return may_involve_import(*on.shard.keyspace, *request.call);
  }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

// STRONG ID.
struct Repetition {
  static constexpr unsigned kPoints = kAtCommand | kAtTransaction;
  static bool active(const Context&, const CheckedRequest& request) { return request.identity.id != nullptr; }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

struct DiskReserve {
  static constexpr unsigned kPoints = kAtCommand | kAtTransaction | kBranchCalls;
  static bool active(const Context& on, const CheckedRequest& request) {
    return request.branch != nullptr || (request.has(kWrite | kScripting) && on.shard.lacks_space());
  }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

struct OutOfMemory {
  static constexpr unsigned kPoints = kAtCommand | kAtTransaction | kBranchCalls;
  static bool active(const Context& on, const CheckedRequest&) { return on.usage.out_of_memory(); }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

// For a transaction as a whole, kWrite says that needs_min_replicas() holds for one of its commands.
struct TooFewReplicas {
  static constexpr unsigned kPoints = kAtCommand | kAtTransaction | kBranchCalls | kNestedCommand;
  static bool active(const Context& on, const CheckedRequest& request) {
    return request.has(kWrite) && on.min_replicas.refuses_writes();
  }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

// A bulk write or a transaction has locked a key in the command's arguments, or its ID.
struct LockedKey {
  static constexpr unsigned kPoints = kAtCommand | kQueuedCommand;
  static bool active(const Context& on, const CheckedRequest&) { return on.lock_gate.active(); }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

// The command has met a damaged key. The next leader probably has it intact, so the command runs again there.
struct DamagedKey {
  static constexpr unsigned kPoints = kAfterCommand;
  static bool active(const Context& on, const CheckedRequest&) {
    return on.records.evaluation().damage() != Damage::kNone;
  }
  static std::optional<Objection> object(const Context& on, const CheckedRequest& request);
};

template <typename... Checks>
struct List {};

// The first objection counts.
using CheckList = List<FullDisk, LongRead, Standby, UnfinishedImport, Repetition, DiskReserve, OutOfMemory,
                       TooFewReplicas, LockedKey, DamagedKey>;

}  // namespace checks

class ShardChecks {
 public:
  // The references in `context` outlive the object.
  explicit ShardChecks(const checks::Context& context) : context_(context) {}

  // If this is false, check() has no objection at any of these points. It compiles to a few loads and no call.
  template <unsigned points>
  [[gnu::always_inline]] bool any_active(const CheckedRequest& request) const {
    return any_active_in<points>(checks::CheckList(), request);
  }
  std::optional<Objection> check(CheckPoint point, const CheckedRequest& request) const;

 private:
  template <unsigned points, typename... Checks>
  [[gnu::always_inline]] bool any_active_in(checks::List<Checks...>, const CheckedRequest& request) const {
    return (... || ((Checks::kPoints & points) != 0 && Checks::active(context_, request)));
  }

  const checks::Context context_;
};

}  // namespace capstan
