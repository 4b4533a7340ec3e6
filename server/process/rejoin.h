// Turns a node whose data cannot be trusted into a new member of its cluster. The process marks its directory and
// restarts itself; the next start moves the data to `outdated-<time>/` and begins empty. Nothing is deleted.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan {

// Called once by main(), together with enable_restart(). Without it, a rejoin aborts the process.
void enable_rejoin(std::string directory);

// Durable: every later start sets the data aside. Ends the process if the mark cannot be written.
void mark_data_outdated(std::string_view reason);
// Marks the data and restarts, keeping the process id. For the other threads this is a crash. Any thread.
[[noreturn]] void rejoin_as_new_member(std::string_view reason);

// Does nothing unless the directory is marked. The caller holds its lock.
Result<> set_outdated_data_aside(const std::string& directory);

}  // namespace capstan
