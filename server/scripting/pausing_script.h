// One EVAL or FCALL inside a transaction with locks. It has an interpreter of its own, so it can pause anywhere, for a
// reply from another shard or to let the worker serve others. It must run on a fiber. Belongs to the worker.
#pragma once

#include <memory>

#include "server/scripting/script_engine.h"

namespace capstan {

// The transaction of a PausingScript.
class PausingHost {
 public:
  // Puts the script's writes aside. It precedes every pause.
  virtual void leave_home() = 0;
  // Pauses the fiber until the next loop iteration. Returns false if the transaction has failed meanwhile.
  virtual bool yield() = 0;
  // Called at every pause of a script that has outlasted a first time slice.
  virtual void extend_deadline() = 0;
  // Aborts the transaction, which then waits for its turn. Returns false if this is its turn.
  virtual bool give_way() = 0;
  // It lasts through all attempts of the request.
  virtual scripting::ScriptClaim& script_claim() = 0;
  // Those of the current attempt.
  virtual scripting::FunctionCalls& function_calls() = 0;
  // Aborts the transaction, which starts again when its claim waits no more.
  virtual void wait_for_claim() = 0;

 protected:
  ~PausingHost() = default;
};

class PausingScript final : private scripting::Pauser {
 public:
  // Pauses do not count towards the time limit, but together with them a script may take only this multiple of it.
  static constexpr int64_t kWallTimeFactor = 12;

  // `engine` is the worker's. Both outlive the object.
  PausingScript(ScriptEngine& engine, PausingHost& host);
  PausingScript(const PausingScript&) = delete;
  ~PausingScript();

  // Sets call.scripts and calls `evaluate`, which runs the call. After an error, which is a reply for the client, the
  // transaction must be aborted.
  Result<> run(Call& call, const ScriptShard& shard, absl::FunctionRef<void()> evaluate);
  // Call it around everything that pauses the fiber. Returns what `wait` returns, or false if the script was killed.
  bool while_paused(absl::FunctionRef<bool()> wait);
  bool was_killed() const { return progress_ && progress_->killed; }

 private:
  bool pause() override;

  ScriptEngine& engine_;
  PausingHost& host_;
  std::unique_ptr<ScriptEngine> own_;
  const int64_t started_ms_;
  const int64_t limit_ms_;
  const size_t initial_bytes_ = own_->lua_bytes();
  size_t grown_bytes_ = 0;  // at the last pause
  int64_t paused_ms_ = 0;
  std::shared_ptr<ScriptEngine::Progress> progress_;  // once it is long
};

}  // namespace capstan
