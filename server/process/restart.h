// Lets the process start again with the same arguments and process id, so that no supervisor has to take part.
#pragma once

#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan {

// Called once by main(), with the arguments after the program's name.
void enable_restart(const std::vector<std::string_view>& arguments);
// Whether this process has restarted itself.
bool has_restarted();
// False before enable_restart(), and once the program's file has been replaced, as by the package of another release.
bool restart_keeps_program();
// Returns only if it fails. For the other threads this is a crash. Any thread.
Error restart_process();

}  // namespace capstan
