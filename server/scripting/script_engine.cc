#include "server/scripting/script_engine.h"

#include "server/scripting/interpreter.h"

namespace capstan {
namespace {

using scripting::coarse_ms;
using Exceeded = scripting::Sandbox::Exceeded;

// Enough for a new client to connect and send SCRIPT KILL, and for a round of Raft messages.
constexpr int64_t kPauseBetweenAttemptsMs = 30;

struct WaitingScript final : CommandState {
  std::shared_ptr<ScriptEngine::Progress> progress = std::make_shared<ScriptEngine::Progress>();
};

const std::shared_ptr<ScriptEngine::Progress>& progress_of(std::unique_ptr<CommandState>& state) {
  if (!state) state = std::make_unique<WaitingScript>();
  return static_cast<WaitingScript&>(*state).progress;
}

Error script_stopped(const std::string& why) { return scripting::script_error("Script " + why + "; it had no effect"); }

}  // namespace

ScriptEngine::ScriptEngine(ScriptHost& host) : host_(host) {}
ScriptEngine::~ScriptEngine() = default;

Result<Outcome> ScriptEngine::attempt(std::unique_ptr<CommandState>& state, const ScriptShard& shard,
                                      absl::FunctionRef<void()> evaluate) {
  shard_ = &shard;
  Result<Outcome> outcome = run_if_due(state, evaluate);
  shard_ = nullptr;
  if (outcome && *outcome == Outcome::kAgain) {
    progress_of(state);
  } else {
    state.reset();
  }
  return outcome;
}

Result<Outcome> ScriptEngine::run_if_due(std::unique_ptr<CommandState>& state, absl::FunctionRef<void()> evaluate) {
  const int64_t started_ms = coarse_ms();
  const unsigned attempts = state ? progress_of(state)->attempts : 0;
  if (state && progress_of(state)->killed) return script_stopped("killed by user with SCRIPT KILL");
  if (attempts > 0 && started_ms < retry_at_ms_) return Outcome::kAgain;
  if (attempts == kAttempts)
    return script_stopped("exceeded the time limit of " + std::to_string(limits_.time_ms) + " ms");
  int64_t& used_ms = used_ms_[state != nullptr];
  if (used_ms > slice_ms(0)) return Outcome::kAgain;

  if (!interpreter_) interpreter_ = std::make_unique<scripting::Interpreter>(host_);
  interpreter_->sandbox().set_limits({started_ms + slice_ms(attempts), limits_.memory_bytes});
  evaluate();
  const Exceeded exceeded = interpreter_->sandbox().exceeded();
  if (!interpreter_->prepare_for_reuse()) interpreter_.reset();
  used_ms += coarse_ms() - started_ms;
  if (exceeded == Exceeded::kNothing) return Outcome::kDone;
  if (exceeded == Exceeded::kMemory) return script_stopped("exceeded script-memory-limit");
  note_interruption(progress_of(state), started_ms);
  return Outcome::kAgain;
}

size_t ScriptEngine::lua_bytes() const { return interpreter_ ? interpreter_->sandbox().used_bytes() : 0; }

void ScriptEngine::function_returned(const Call& call) {
  if (interpreter_->sandbox().exceeded() == Exceeded::kTime && interrupted_call_.empty())
    interrupted_call_.assign(call.args.begin(), call.args.end());
}

void ScriptEngine::note_interruption(const std::shared_ptr<Progress>& progress, int64_t started_ms) {
  retry_at_ms_ = coarse_ms() + kPauseBetweenAttemptsMs;
  progress->function_call = std::exchange(interrupted_call_, {});
  if (++progress->attempts > 1) return;
  progress->started_ms = started_ms;
  std::erase_if(busy_, [](const auto& each) { return each.expired(); });
  busy_.push_back(progress);
}

std::vector<std::shared_ptr<ScriptEngine::Progress>> ScriptEngine::busy_scripts() const {
  std::vector<std::shared_ptr<Progress>> scripts;
  for (const auto& each : busy_) {
    if (std::shared_ptr<Progress> progress = each.lock()) scripts.push_back(std::move(progress));
  }
  return scripts;
}

}  // namespace capstan
