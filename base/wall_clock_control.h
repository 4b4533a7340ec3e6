// Lets a cluster node keep wall_ms() and wall_us() on the cluster's time while its system clock is wrong. The state
// belongs to the whole process, and any thread may use it. See server/node/membership/clock_guard.h.
#pragma once

#include <atomic>
#include <cstdint>

namespace capstan {

// The system clock without a correction, in milliseconds since the Unix epoch.
int64_t system_wall_ms();

// From now on the expected time is `origin_ms` plus boot_ns(). The wall clock shows the system clock while that is
// within `tolerance_ms` of the expected time, and the expected time otherwise. So a step has no effect until the next
// call.
void anchor_wall_clock(int64_t origin_ms, int64_t tolerance_ms);

// True just after a node's start, until it has compared its clock with the others' or has given up.
inline std::atomic<bool> wall_clock_is_unchecked{false};

}  // namespace capstan
