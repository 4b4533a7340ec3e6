// Logs the release, the cause, the running command and a stack trace when the process dies of a fatal signal, a failed
// CHECK or an uncaught exception. The report has no keys, arguments or values. The process then dies by the signal, so
// that the kernel can dump core and a supervisor sees a crash.
#pragma once

#include <string_view>

namespace capstan {

struct CommandSpec;

struct CommandName {
  std::string_view container;  // of a subcommand; otherwise empty
  std::string_view name;
};
// Runs in a signal handler, so it must not allocate or lock.
using CommandNamer = CommandName (*)(const CommandSpec&);

// Call it once, after open_log() and before lmdb_store::install_fault_handlers(), whose handlers pass on the faults
// outside their guards. It does nothing in a build with sanitizers, which write their own reports.
void install_crash_report(CommandNamer namer);

}  // namespace capstan
