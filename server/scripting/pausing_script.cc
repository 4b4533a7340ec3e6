#include "server/scripting/pausing_script.h"

#include "server/process/memory_use.h"
#include "server/scripting/interpreter.h"

namespace capstan {
namespace {

constexpr int64_t kPausingSliceMs = 4;

}  // namespace

PausingScript::PausingScript(ScriptEngine& engine, absl::FunctionRef<bool()> yield, absl::FunctionRef<void()> on_long)
    : engine_(engine), yield_(yield), on_long_(on_long), own_(engine.lend()), started_ms_(scripting::coarse_ms()) {}

PausingScript::~PausingScript() { engine_.take_back(std::move(own_)); }

Result<> PausingScript::run(Call& call, const ScriptShard& shard, absl::FunctionRef<void()> evaluate) {
  using scripting::Exceeded;
  const ScriptEngine::Limits& limits = engine_.limits();
  call.scripts = own_.get();
  const Exceeded exceeded = own_->run(shard,
                                      {.deadline_ms = started_ms_ + limits.total_time_ms,
                                       .memory_bytes = limits.memory_bytes,
                                       .pauser = this,
                                       .pause_at_ms = started_ms_ + kPausingSliceMs},
                                      evaluate);
  if (progress_ && progress_->killed) return script_killed_error();
  if (exceeded == Exceeded::kTime) return script_time_error(limits.total_time_ms);
  if (exceeded == Exceeded::kMemory) return script_memory_error();
  return {};
}

bool PausingScript::while_paused(absl::FunctionRef<bool()> wait) {
  if (!progress_ && scripting::coarse_ms() - started_ms_ >= ScriptEngine::kFirstSliceMs) {
    progress_ = std::make_shared<ScriptEngine::Progress>();
    progress_->started_ms = started_ms_;
    progress_->function_call.assign(own_->running_function().begin(), own_->running_function().end());
    engine_.add_busy(progress_);
    on_long_();
  }
  const int64_t allocated_before = thread_allocated_bytes();
  const bool goes_on = wait();
  own_->interpreter().sandbox().continue_until(scripting::coarse_ms() + kPausingSliceMs,
                                               thread_allocated_bytes() - allocated_before);
  return goes_on && !(progress_ && progress_->killed);
}

}  // namespace capstan
