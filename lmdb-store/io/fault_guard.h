// Turns a hardware fault in a mapped file into a result. Reading a damaged or truncated mapping raises SIGBUS or
// SIGSEGV, and so does writing to one on a full copy-on-write file system. Faults outside a guard stay fatal.
#pragma once

#include <absl/functional/function_ref.h>

#include <string_view>

namespace capstan::lmdb_store {

// Call it before the first guard. It may be called again, from any thread.
void install_fault_handlers();

// Returns false if `access` faulted. It is then left by a long jump, so it must hold no object with a destructor, and
// it must not throw.
[[nodiscard]] bool run_guarded(absl::FunctionRef<void()> access);

// Fails this thread's current guard as a fault would. Returns if there is none.
void fail_guard();

// Logs the reason and ends the process with status 1, without writing to the data directory.
[[noreturn]] void stop_for_storage_failure(std::string_view reason);

}  // namespace capstan::lmdb_store
