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
// Whether CONFIG SET has changed a value of this node that no file has. Any thread.
void set_has_unsaved_settings(bool has);
// Returns why a restart would not bring back the same server, or nothing. Any thread.
std::string_view restart_obstacle();
// Returns only if it fails. For the other threads this is a crash. Any thread.
Error restart_process();

}  // namespace capstan
