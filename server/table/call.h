// The argument of a command's function, the state that a command keeps between its runs, and the common error replies.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/ids.h"
#include "resp/writer.h"
#include "server/eval/evaluation.h"
#include "server/table/command.h"
#include "server/table/request_options.h"

namespace capstan {

class BulkWriter;
class Session;
class Node;
class Router;
class ScriptEngine;
struct RequestId;
enum class Level : uint8_t;
namespace acl {
class User;
struct ScriptCaller;
}  // namespace acl
namespace backup {
class ChangeFeed;
}

// What a command that goes on over several turns keeps between them.
struct CommandState {
  struct HeldBytes {
    uint64_t working = 0;
    uint64_t reply = 0;   // the reply so far
    uint64_t record = 0;  // what will go into one record
  };

  virtual ~CommandState() = default;
  // True: the command does not wait for Locks any more, which could be its own.
  virtual bool holds_locks() const { return false; }
  // The bulk write that it is staging, if any.
  virtual BulkWriter* bulk_writer() { return nullptr; }
  // A state that grows with the data must report that. It is asked often.
  virtual HeldBytes held_bytes() const { return {}; }

  DatabaseMap databases;   // when it last paused
  HeldMemory held_memory;  // RequestGuard keeps it up to date
};

// … and what a blocking command waits for. A command that finds it there has waited before: a key of another type is
// then no error, but one that has nothing yet.
struct Awaited : CommandState {
  size_t first_key = 0;  // in the arguments
  size_t keys = 0;
  int64_t timeout_ms = 0;  // from when it first found nothing; 0: no end
  // The key that got elements, while the command is run again for that: it looks at no other.
  std::optional<std::string_view> woken_by;
  // What the command determined when it first ran (the IDs that XREAD's `$` stood for). It moves to the next leader.
  std::string resume_point;
  // The run that has just blocked has effects to commit nevertheless, such as a new consumer.
  bool keeps_effects = false;
};

// The steps on a reply's way to its client. Each makes further copies of it.
enum ReplyRoute : uint8_t {
  kThroughTask = 1 << 0,  // it is not written straight into the connection's buffer
  kToOtherWorker = 1 << 1,
  kToOtherNode = 1 << 2,
  kInTransaction = 1 << 3,  // it is a part of EXEC's reply
  kAcrossShards = 1 << 4,   // the request runs as a transaction with locks
  kFromBranch = 1 << 5,     // with kAcrossShards: the coordinator has sent the command
  kJoined = 1 << 6,         // it is joined with the command's replies from other shards
};

// TurnContext::make_call() makes the calls that the server runs.
struct Call {
  const CommandSpec* spec = nullptr;
  // args[0] is the command's name as the client wrote it.
  std::span<const std::string_view> args;
  // The client's number for it, until the shard calls translate(). From then on it is the stored number.
  Database database = 0;
  std::optional<Database> translated_from = {};
  bool from_script = false;
  RequestOptions options = {};
  bool denies_oom = false;     // of a script's command: the script has not written yet, and must not on a full shard
  uint8_t reply_route = 0;     // ReplyRoute
  bool can_postpone = true;    // its evaluation may be dropped and repeated for the sake of memory
  bool may_set_aside = false;  // a read of cold data ends it with kFetch (cold_attempt.h)
  Level level = {};            // of a script and its commands
  int64_t now_ms = 0;          // the node's wall clock at the start of the turn
  // Scopes kShard, kSplit, kEveryShard; nullptr for kConnection.
  Evaluation* evaluation = nullptr;
  // Scope kConnection; nullptr for the others.
  Session* session = nullptr;
  Node* node = nullptr;
  resp::Writer* writer = nullptr;
  // proto-max-bulk-len: no command makes a longer string.
  uint64_t max_string_bytes = uint64_t{64} << 20;
  const Router* router = nullptr;  // of the worker
  // bulk-threshold: a command on more elements works in slices; 0: never.
  uint32_t bulk_threshold = 0;
  uint32_t position = 0;  // of a script and its commands: among the commands of its task
  // nullptr in a transaction or script, where a command can neither block nor wait for the disk.
  std::unique_ptr<CommandState>* state = nullptr;
  // There, a command on a large collection may still work in slices if this is set. A run that returns kAgain must
  // change nothing but expired keys.
  std::unique_ptr<CommandState>* nested_state = nullptr;
  // CONSISTENCY STRONG ID: the shard's matter (once.h).
  const RequestId* once = nullptr;
  // The `resolve` directives; nullptr: none.
  const ResolveRules* resolve_rules = nullptr;
  ScriptEngine* scripts = nullptr;            // of the worker
  const MemoryRules* memory_rules = nullptr;  // of the worker; nullptr: the command's memory is not limited
  uint64_t transaction = 0;                   // in a branch: a hash of the transaction's ID
  // Whose permissions a script's commands need; nullptr: they are not restricted.
  const acl::ScriptCaller* caller = nullptr;
  uint64_t client = 0;    // ReplyAddress::client, for the audit of a script
  uint64_t importer = 0;  // Consistency::importer
  // Of the shard, with the flag kChangeFeed.
  backup::ChangeFeed* feed = nullptr;
  bool closes_shard = false;  // set by such a command: its record makes a writable shard read-only

  std::unique_ptr<CommandState>* slicing_state() const { return state != nullptr ? state : nested_state; }
  resp::Writer& reply() { return *writer; }
  Evaluation& eval() { return *evaluation; }
  bool reaches_other_shards() const { return evaluation->branch() != nullptr && !options.confined; }
  KeyRef key(size_t index) const { return KeyRef(database, args[index]); }
  Database selected_database() const { return translated_from.value_or(database); }
  // It may be repeated.
  void translate(DatabaseMap map) { database = map.stored(translated_from.emplace(selected_database())); }
};

// Each writes the error and returns Outcome::kDone. The message begins with its code ("ERR …").
Outcome reply_error(Call& call, std::string_view message);
Outcome reply_wrong_arity(Call& call, const CommandSpec& spec);
Outcome reply_wrong_type(Call& call);
Outcome reply_syntax_error(Call& call);
Outcome reply_not_integer(Call& call);

}  // namespace capstan
