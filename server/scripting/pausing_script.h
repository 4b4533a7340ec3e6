// One EVAL or FCALL inside a transaction with locks. It has an interpreter of its own, so it can pause anywhere, for a
// reply from another shard or to let the worker serve others. It must run on a fiber. Belongs to the worker.
#pragma once

#include <memory>

#include "server/scripting/script_engine.h"

namespace capstan {

class PausingScript final : private scripting::Pauser {
 public:
  // `engine` is the worker's. `yield` pauses the fiber, and returns false if the transaction has failed meanwhile.
  // `on_long` is called when the script has outlasted a first time slice. All three outlive the object.
  PausingScript(ScriptEngine& engine, absl::FunctionRef<bool()> yield, absl::FunctionRef<void()> on_long);
  PausingScript(const PausingScript&) = delete;
  ~PausingScript();

  // Sets call.scripts and calls `evaluate`, which runs the call. After an error, which is a reply for the client, the
  // transaction must be aborted.
  Result<> run(Call& call, const ScriptShard& shard, absl::FunctionRef<void()> evaluate);
  // Call it around everything that pauses the fiber. Returns what `wait` returns, or false if the script was killed.
  bool while_paused(absl::FunctionRef<bool()> wait);

 private:
  bool pause() override { return while_paused(yield_); }

  ScriptEngine& engine_;
  const absl::FunctionRef<bool()> yield_;
  const absl::FunctionRef<void()> on_long_;
  std::unique_ptr<ScriptEngine> own_;
  const int64_t started_ms_;
  std::shared_ptr<ScriptEngine::Progress> progress_;  // once it is long
};

}  // namespace capstan
