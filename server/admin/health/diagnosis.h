// The entries of CAPSTAN SLOWLOG and HOTKEYS. Each worker reports rows, and the node that was asked merges all of them.
#pragma once

#include "server/admin/health/rows.h"

namespace capstan {
class Worker;
}

namespace capstan::health {

Rows slow_command_rows(Worker& worker, size_t count);
Rows merge_slow_commands(Rows reported, size_t count);

Rows hot_key_rows(Worker& worker, size_t count);
Rows merge_hot_keys(const Rows& reported, size_t count);

}  // namespace capstan::health
