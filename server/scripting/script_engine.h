// Decides when and for how long the scripts of one worker run.
//
// A script blocks the worker's loop, which also drives Raft, and it cannot pause because the keyspace would change
// under it. But its effects are only a record that nobody has seen. So a script that outlasts its time slice is rolled
// back, and starts again with twice the time. Between attempts the worker serves heartbeats, clients and SCRIPT KILL.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "server/scripting/script_host.h"

namespace capstan {
namespace scripting {
class Interpreter;
}

class ScriptEngine {
 public:
  struct Limits {
    int64_t time_ms = 0;  // of the last attempt
    size_t memory_bytes = 0;
  };
  // A command or transaction between two attempts.
  struct Progress {
    unsigned attempts = 0;
    bool killed = false;
    int64_t started_ms = 0;
    std::vector<std::string> function_call;  // the FCALL that was interrupted, if it was one
  };

  explicit ScriptEngine(ScriptHost& host);
  ~ScriptEngine();

  void set_limits(const Limits& limits) { limits_ = limits; }
  // Call it once per loop iteration.
  void end_turn() { used_ms_ = {}; }

  // Calls `evaluate`, which builds one record from commands with the flag kScripting and any others. Unless the result
  // is kDone, the caller must discard the record and the replies: after kAgain it tries again in a later iteration
  // with the same `state`, and an error is ready to be replied.
  Result<Outcome> attempt(std::unique_ptr<CommandState>& state, const ScriptShard& shard,
                          absl::FunctionRef<void()> evaluate);

  // --- within attempt()
  scripting::Interpreter& interpreter() { return *interpreter_; }
  const ScriptShard& shard() const { return *shard_; }
  void function_returned(const Call& call);

  size_t lua_bytes() const;
  // The scripts that were interrupted and have not ended yet, oldest first.
  std::vector<std::shared_ptr<Progress>> busy_scripts() const;

 private:
  static constexpr unsigned kAttempts = 5;

  int64_t slice_ms(unsigned attempts) const { return limits_.time_ms >> (kAttempts - 1 - attempts); }
  Result<Outcome> run_if_due(std::unique_ptr<CommandState>& state, absl::FunctionRef<void()> evaluate);
  void note_interruption(const std::shared_ptr<Progress>& progress, int64_t started_ms);

  ScriptHost& host_;
  Limits limits_;
  std::unique_ptr<scripting::Interpreter> interpreter_;  // created on demand
  const ScriptShard* shard_ = nullptr;
  // In this iteration: by new scripts, and by those that have waited. Separate budgets keep either from starving.
  std::array<int64_t, 2> used_ms_ = {};
  int64_t retry_at_ms_ = 0;
  std::vector<std::weak_ptr<Progress>> busy_;
  std::vector<std::string> interrupted_call_;
};

}  // namespace capstan
