// Names the command that a thread is running, for the crash report. Each fiber has its own running command, which
// begins as that of the code that first resumes it.
#pragma once

#include <utility>

namespace capstan {

struct CommandSpec;

// nullptr between commands.
inline constinit thread_local const CommandSpec* running_command = nullptr;

// Sets the running command for its lifetime. Scopes nest, as for a command within a script.
class RunningCommandScope {
 public:
  explicit RunningCommandScope(const CommandSpec& spec) : outer_(std::exchange(running_command, &spec)) {}
  RunningCommandScope(const RunningCommandScope&) = delete;
  ~RunningCommandScope() { running_command = outer_; }

 private:
  const CommandSpec* const outer_;
};

}  // namespace capstan
