#include "server/scripting/script_engine.h"

#include "server/scripting/interpreter.h"

namespace capstan {
namespace {

using scripting::Exceeded;

// Enough for a new client to connect and send SCRIPT KILL, and for a round of Raft messages.
constexpr int64_t kPauseBetweenAttemptsMs = 30;

// Smaller interpreters never wait for memory, and are always kept.
constexpr size_t kSmallInterpreterBytes = 256 << 10;

struct WaitingScript final : CommandState {
  std::shared_ptr<ScriptEngine::Progress> progress = std::make_shared<ScriptEngine::Progress>();
};

const std::shared_ptr<ScriptEngine::Progress>& progress_of(std::unique_ptr<CommandState>& state) {
  if (!state) state = std::make_unique<WaitingScript>();
  return static_cast<WaitingScript&>(*state).progress;
}

Error script_stopped(const std::string& why) { return scripting::script_error("Script " + why + "; it had no effect"); }

}  // namespace

Error script_killed_error() { return script_stopped("killed by user with SCRIPT KILL"); }
Error script_time_error(int64_t limit_ms) {
  return script_stopped("exceeded the time limit of " + std::to_string(limit_ms) + " ms");
}
Error script_memory_error() { return script_stopped("exceeded script-memory-limit"); }

ScriptEngine::ScriptEngine(ScriptHost& host) : host_(host) {}
ScriptEngine::~ScriptEngine() = default;

Result<Outcome> ScriptEngine::attempt(std::unique_ptr<CommandState>& state, const ScriptShard& shard,
                                      absl::FunctionRef<void()> evaluate) {
  function_calls_.keep();
  Result<Outcome> outcome = run_if_due(state, shard, evaluate);
  if (!outcome || *outcome != Outcome::kDone) function_calls_.undo();
  if (outcome && *outcome == Outcome::kAgain) {
    progress_of(state);
  } else {
    state.reset();
  }
  return outcome;
}

void ScriptEngine::reset_variables() {
  if (interpreter_) interpreter_->reset_variables();
  for (const auto& idle : idle_engines_) idle->reset_variables();
}

std::unique_ptr<CommandState> ScriptEngine::restarting_state() {
  std::unique_ptr<CommandState> state;
  progress_of(state)->may_pause = false;
  return state;
}

Result<Outcome> ScriptEngine::run_if_due(std::unique_ptr<CommandState>& state, const ScriptShard& shard,
                                         absl::FunctionRef<void()> evaluate) {
  const int64_t started_ms = coarse_ms();
  const unsigned attempts = state ? progress_of(state)->attempts : 0;
  if (state && progress_of(state)->killed) return script_killed_error();
  if (state && progress_of(state)->claim.is_waiting()) return Outcome::kAgain;
  if (attempts > 0 && started_ms < retry_at_ms_) return Outcome::kAgain;
  if (attempts == kAttempts) return script_time_error(limits_.time_ms);
  int64_t& used_ms = used_ms_[state != nullptr];
  if (used_ms > slice_ms(0)) return Outcome::kAgain;

  const bool may_pause = shard.reach.long_runs && (!state || progress_of(state)->may_pause);
  const int64_t time_ms = may_pause ? std::min(slice_ms(0), kFirstSliceMs) : slice_ms(attempts);
  ScriptShard limited = shard;
  limited.reach.long_runs = may_pause;
  scripting::ScriptClaim first_claim;
  scripting::ScriptClaim& claim = state ? progress_of(state)->claim : first_claim;
  const Exceeded exceeded = run(limited,
                                {.deadline_ms = started_ms + time_ms,
                                 .memory_bytes = limits_.memory_bytes,
                                 .memory_rules = limits_.memory_rules,
                                 .can_postpone = true,
                                 .retained_bytes = limits_.retained_bytes,
                                 .node_memory = limits_.node_memory,
                                 .claim = &claim},
                                evaluate);
  used_ms += coarse_ms() - started_ms;
  if (exceeded == Exceeded::kNothing) return Outcome::kDone;
  if (exceeded == Exceeded::kMemory) return script_memory_error();
  if (exceeded == Exceeded::kRequestLimit) return refusal();
  if (exceeded == Exceeded::kInterrupted || (may_pause && exceeded != Exceeded::kPostponed)) return Outcome::kSpan;
  if (!state) progress_of(state)->claim = std::move(first_claim);
  if (exceeded == Exceeded::kTime) note_interruption(progress_of(state), started_ms);
  return Outcome::kAgain;
}

Exceeded ScriptEngine::run(const ScriptShard& shard, const scripting::SandboxLimits& limits,
                           absl::FunctionRef<void()> evaluate) {
  if (!interpreter_) interpreter_ = std::make_unique<scripting::Interpreter>(host_);
  interpreter_->sandbox().set_limits(limits);
  interrupted_call_.clear();
  shard_ = &shard;
  evaluate();
  shard_ = nullptr;
  running_function_ = {};
  const Exceeded exceeded = interpreter_->sandbox().exceeded();
  if (exceeded == Exceeded::kRequestLimit) refusal_ = interpreter_->sandbox().refusal();
  if (!interpreter_->prepare_for_reuse()) interpreter_.reset();
  if (limits.claim != nullptr) limits.claim->end_run();
  return exceeded;
}

std::unique_ptr<ScriptEngine> ScriptEngine::lend() {
  ++lent_;
  if (idle_engines_.empty()) return std::make_unique<ScriptEngine>(host_);
  std::unique_ptr<ScriptEngine> engine = std::move(idle_engines_.back());
  idle_engines_.pop_back();
  return engine;
}

// An interpreter that is kept saves the next script its compilation, but a large one is not worth its memory.
void ScriptEngine::take_back(std::unique_ptr<ScriptEngine> lent) {
  constexpr size_t kMaxIdleBytes = 16 << 20;
  --lent_;
  const size_t bytes = lent->lua_bytes();
  const bool fits =
      bytes <= kSmallInterpreterBytes || idle_engines_.empty() || lua_bytes() + bytes <= limits_.shared_bytes;
  if (fits && bytes <= kMaxIdleBytes) idle_engines_.push_back(std::move(lent));
}

// A script that has most of the memory keeps its work.
bool ScriptEngine::count_paused(size_t old_bytes, size_t bytes) {
  paused_bytes_ += bytes - old_bytes;
  return paused_bytes_ <= limits_.shared_bytes || bytes <= kSmallInterpreterBytes || bytes > paused_bytes_ / 2;
}

size_t ScriptEngine::lua_bytes() const {
  const auto bytes_of = [](const ScriptEngine& engine) {
    return engine.interpreter_ ? engine.interpreter_->sandbox().used_bytes() : 0;
  };
  size_t bytes = bytes_of(*this) + paused_bytes_;
  for (const auto& idle : idle_engines_) bytes += bytes_of(*idle);
  return bytes;
}

void ScriptEngine::function_returned() {
  const std::span<const std::string_view> call = std::exchange(running_function_, {});
  if (interpreter_->sandbox().exceeded() == Exceeded::kTime && interrupted_call_.empty())
    interrupted_call_.assign(call.begin(), call.end());
}

void ScriptEngine::note_interruption(const std::shared_ptr<Progress>& progress, int64_t started_ms) {
  retry_at_ms_ = coarse_ms() + kPauseBetweenAttemptsMs;
  progress->function_call = std::exchange(interrupted_call_, {});
  const bool was_first = progress->attempts++ == 0;
  // One long command may have overshot the next slices too.
  while (progress->attempts + 1 < kAttempts && slice_ms(progress->attempts) < coarse_ms() - started_ms)
    ++progress->attempts;
  if (!was_first) return;
  progress->started_ms = started_ms;
  add_busy(progress);
}

void ScriptEngine::add_busy(const std::shared_ptr<Progress>& progress) {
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
