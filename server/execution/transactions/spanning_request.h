// A client's request that runs as a transaction with locks, from its arrival at the home shard's leader to its reply.
#pragma once

#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/hash.h"
#include "server/execution/executor_host.h"
#include "server/execution/task.h"
#include "server/scripting/script_memory.h"
#include "server/table/router.h"

namespace capstan {

// In a run, a script whose declared keys lie in one shard runs there, like a command. Other scripts run at the home,
// which alone knows their user.
inline bool script_stays_in_one_shard(const Task& task, const CommandSpec& spec, Router::Words words,
                                      const Router& router) {
  constexpr ShardId kWithoutKeys = std::numeric_limits<ShardId>::max();
  return !task.caller && router.only_shard(spec, words, kWithoutKeys).value_or(kWithoutKeys) != kWithoutKeys;
}

// Whether a command other than a script may need several rounds of calls, like RENAME across shards or SCAN.
inline bool needs_rounds(const CommandSpec& spec, Router::Words words, const Router& router) {
  return (spec.scope == Scope::kShard || spec.join == Join::kCursor) && !spec.is(kInvokesScript) &&
         !router.only_shard(spec, words);
}

struct SpanningRequest {
  struct KeyUse {
    KeyUse(Database database, std::string_view name, bool is_written)
        : hash(mix64(hash64(name), database)), writes(is_written) {}
    bool operator==(const KeyUse&) const = default;

    uint64_t hash;
    bool writes;
  };

  std::unique_ptr<Task> task;
  uint64_t table_epoch = 0;  // of the slot table by which it was admitted
  LockAge age;
  int64_t arrived_ms = 0;  // both are monotonic
  int64_t not_before_ms = 0;
  unsigned attempts = 0;
  unsigned sliced_attempts = 0;
  unsigned disturbances = 0;   // attempts whose work in slices a weak write has ended
  int64_t extension_ms = 0;    // what the deadline includes for a long script
  int64_t extended_at_ms = 0;  // monotonic

  // --- for scheduling
  std::vector<KeyUse> keys;     // those that it names, and those at which its scripts have lost a conflict
  std::vector<ShardId> shards;  // of the keys that it names, ascending; empty for a run
  bool writes = false;
  bool has_scripts = false;  // that run at the home
  size_t weight = 0;         // see batch_weight()
  bool may_batch = false;
  unsigned conflicts = 0;         // attempts that it has lost since a script last committed on its keys
  bool has_large_script = false;  // an attempt has lacked memory; such requests run one at a time
  bool awaits_turn = false;       // the attempt was aborted because its replies outgrew its turn
  scripting::ScriptClaim script_claim;

  // An earlier attempt has failed with this error, and the next one only stores it for the request's ID.
  std::string error_to_remember;
  // The attempt has ended so that the request can run without locks (RequestProgram::may_run).
  bool leaves_transaction = false;
  // Evaluations whose reads fitted no single moment. After one, writers no longer prepare with their last calls, so
  // that the transaction can be evaluated again under its locks.
  unsigned torn_reads = 0;
  // Of the last attempt.
  std::vector<KeyUse> last_call_keys;  // of a script
  bool is_left_out = false;            // its batch had taken too long to start it
  bool was_killed = false;             // by SCRIPT KILL or FUNCTION KILL
  Remembered result;
};

}  // namespace capstan
