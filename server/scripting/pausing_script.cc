#include "server/scripting/pausing_script.h"

#include <algorithm>

#include "server/process/memory_use.h"
#include "server/scripting/interpreter.h"

namespace capstan {
namespace {

constexpr int64_t kPausingSliceMs = 4;

}  // namespace

PausingScript::PausingScript(ScriptEngine& engine, PausingHost& host)
    : engine_(engine),
      host_(host),
      own_(engine.lend()),
      started_ms_(coarse_ms()),
      limit_ms_(engine.limits().total_time_ms) {}

PausingScript::~PausingScript() {
  engine_.count_paused(grown_bytes_, 0);
  engine_.take_back(std::move(own_));
}

Result<> PausingScript::run(Call& call, const ScriptShard& shard, absl::FunctionRef<void()> evaluate) {
  using scripting::Exceeded;
  const ScriptEngine::Limits& limits = engine_.limits();
  call.scripts = own_.get();
  const Exceeded exceeded = own_->run(shard,
                                      {.deadline_ms = started_ms_ + limit_ms_,
                                       .memory_bytes = limits.memory_bytes,
                                       .pauser = this,
                                       .pause_at_ms = started_ms_ + kPausingSliceMs,
                                       .memory_rules = limits.memory_rules,
                                       .retained_bytes = limits.retained_bytes,
                                       .node_memory = limits.node_memory,
                                       .claim = &host_.script_claim()},
                                      evaluate);
  host_.function_calls().take_from(own_->function_calls());
  if (was_killed()) return script_killed_error();
  if (exceeded == Exceeded::kTime) return script_time_error(limit_ms_);
  if (exceeded == Exceeded::kMemory) return script_memory_error();
  if (exceeded == Exceeded::kRequestLimit) return own_->refusal();
  if (exceeded == Exceeded::kCrowdedOut) host_.wait_for_claim();
  // The script's own reply may have stopped the request.
  if (exceeded == Exceeded::kNothing && call.eval().memory().is_stopped())
    return Error{ErrorCode::kInvalid, call.eval().memory().error()};
  return {};
}

bool PausingScript::pause() {
  return while_paused([this] { return host_.yield(); });
}

// What leave_home() frees is the script's own memory, so it must not be counted as that of others.
bool PausingScript::while_paused(absl::FunctionRef<bool()> wait) {
  host_.leave_home();
  const size_t grown = std::max(own_->lua_bytes(), initial_bytes_) - initial_bytes_;
  if (!engine_.count_paused(std::exchange(grown_bytes_, grown), grown) && host_.give_way()) return false;
  const int64_t paused_at_ms = coarse_ms();
  if (!progress_ && paused_at_ms - started_ms_ >= ScriptEngine::kFirstSliceMs) {
    progress_ = std::make_shared<ScriptEngine::Progress>();
    progress_->started_ms = started_ms_;
    progress_->function_call.assign(own_->running_function().begin(), own_->running_function().end());
    engine_.add_busy(progress_);
  }
  if (progress_) host_.extend_deadline();
  const int64_t allocated_before = thread_allocated_bytes();
  const bool goes_on = wait();
  const int64_t now_ms = coarse_ms();
  paused_ms_ += now_ms - paused_at_ms;
  const int64_t deadline_ms = started_ms_ + std::min(limit_ms_ + paused_ms_, kWallTimeFactor * limit_ms_);
  own_->interpreter().sandbox().continue_until(now_ms + kPausingSliceMs, deadline_ms,
                                               thread_allocated_bytes() - allocated_before);
  return goes_on && !was_killed();
}

}  // namespace capstan
