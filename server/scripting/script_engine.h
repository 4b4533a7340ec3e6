// Decides when and for how long the scripts of one worker run.
//
// A script first runs without locks, and blocks the worker's loop. Its effects are only a record that nobody has seen,
// so it is rolled back if it outlasts its time slice or needs another shard. It then starts again as a transaction with
// locks, in which it can pause (pausing_script.h). Where that is not possible, it starts again with twice the time.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "server/scripting/function_calls.h"
#include "server/scripting/script_host.h"
#include "server/scripting/script_limits.h"
#include "server/scripting/script_memory.h"
#include "server/table/call.h"

namespace capstan {
namespace scripting {
class Interpreter;
}

// The replies for a script that was stopped.
Error script_killed_error();
Error script_time_error(int64_t limit_ms);
Error script_memory_error();

class ScriptEngine {
 public:
  // The longest first time slice of a script that can go on as a transaction.
  static constexpr int64_t kFirstSliceMs = 50;

  struct Limits {
    int64_t time_ms = 0;  // of the last attempt
    size_t memory_bytes = 0;
    int64_t total_time_ms = 0;         // of a script that pauses
    size_t shared_bytes = SIZE_MAX;    // of all paused scripts and idle interpreters
    size_t retained_bytes = SIZE_MAX;  // of an interpreter between scripts, with its compiled code
    const MemoryRules* memory_rules = nullptr;
    scripting::ScriptMemory* node_memory = nullptr;  // with memory_rules
  };
  // A command or transaction between two attempts.
  struct Progress {
    unsigned attempts = 0;
    bool killed = false;
    bool may_pause = true;  // else it restarts, whatever ScriptReach::long_runs says
    int64_t started_ms = 0;
    std::vector<std::string> function_call;  // the FCALL that was interrupted, if it was one
    scripting::ScriptClaim claim;
  };

  explicit ScriptEngine(ScriptHost& host);
  ~ScriptEngine();

  void set_limits(const Limits& limits) { limits_ = limits; }
  ScriptHost& host() const { return host_; }
  const Limits& limits() const { return limits_; }
  // Call it once per loop iteration.
  void end_turn() { used_ms_ = {}; }

  // Calls `evaluate`, which builds one record from commands with the flag kScripting and any others. Unless the result
  // is kDone, the caller must discard the record and the replies: after kAgain it tries again in a later iteration
  // with the same `state`, after kSpan it runs a transaction, and an error is ready to be replied.
  Result<Outcome> attempt(std::unique_ptr<CommandState>& state, const ScriptShard& shard,
                          absl::FunctionRef<void()> evaluate);

  // Those of the last attempt(). The next one keeps their changes, unless the caller has undone or taken them.
  // After run(), the caller must take them.
  scripting::FunctionCalls& function_calls() { return function_calls_; }
  // For an attempt that turns out to be lost when nobody has its calls any more.
  void reset_variables();
  // Whether an attempt is running that should rather wait for the disk than be abandoned.
  bool is_costly_to_abandon() const { return shard_ != nullptr && function_calls_.lacks_checkpoint(); }

  // A `state` for attempt() with which a long script restarts instead of pausing.
  static std::unique_ptr<CommandState> restarting_state();

  // --- within attempt()
  scripting::Interpreter& interpreter() { return *interpreter_; }
  const ScriptShard& shard() const { return *shard_; }
  void function_called(const Call& call) { running_function_ = call.args; }
  void function_returned();

  // --- for scripts that pause
  // An engine with an interpreter of its own.
  std::unique_ptr<ScriptEngine> lend();
  void take_back(std::unique_ptr<ScriptEngine> lent);
  size_t lent() const { return lent_; }
  // Notes a paused script's new size. Returns false if it should make room for the others.
  bool count_paused(size_t old_bytes, size_t bytes);

  // Calls `evaluate` once. Returns the limit that has stopped it.
  scripting::Exceeded run(const ScriptShard& shard, const scripting::SandboxLimits& limits,
                          absl::FunctionRef<void()> evaluate);
  // The reply after Exceeded::kRequestLimit.
  Error refusal() const { return {ErrorCode::kInvalid, refusal_}; }
  std::span<const std::string_view> running_function() const { return running_function_; }
  void add_busy(const std::shared_ptr<Progress>& progress);

  size_t lua_bytes() const;
  // The scripts that were interrupted and have not ended yet, oldest first.
  std::vector<std::shared_ptr<Progress>> busy_scripts() const;

 private:
  static constexpr unsigned kAttempts = 5;

  int64_t slice_ms(unsigned attempts) const { return limits_.time_ms >> (kAttempts - 1 - attempts); }
  Result<Outcome> run_if_due(std::unique_ptr<CommandState>& state, const ScriptShard& shard,
                             absl::FunctionRef<void()> evaluate);
  void note_interruption(const std::shared_ptr<Progress>& progress, int64_t started_ms);

  ScriptHost& host_;
  Limits limits_;
  std::unique_ptr<scripting::Interpreter> interpreter_;  // created on demand
  const ScriptShard* shard_ = nullptr;
  scripting::FunctionCalls function_calls_;
  // In this iteration: by new scripts, and by those that have waited. Separate budgets keep either from starving.
  std::array<int64_t, 2> used_ms_ = {};
  int64_t retry_at_ms_ = 0;
  std::vector<std::weak_ptr<Progress>> busy_;
  std::span<const std::string_view> running_function_;
  std::vector<std::string> interrupted_call_;
  std::vector<std::unique_ptr<ScriptEngine>> idle_engines_;
  std::string refusal_;
  size_t lent_ = 0;
  size_t paused_bytes_ = 0;
};

}  // namespace capstan
