// The operating system's clocks. Pure code (consensus/, quorum/) is handed times instead. The simulator replaces the
// clocks (simulated_time.h).
#pragma once

#include <cstdint>

namespace capstan {

// Milliseconds and microseconds since the Unix epoch. May jump.
int64_t wall_ms();
int64_t wall_us();
// Nanoseconds from an arbitrary start; never goes back.
int64_t monotonic_ns();
// The same, and it goes on while the system sleeps: for promises to others (consensus/group.h).
int64_t boot_ns();
// The processor time that the calling thread has used.
int64_t thread_cpu_ns();
// A cheap monotonic clock with steps of a few milliseconds, which times scripts.
int64_t coarse_ms();
// Its start lies so far back that whatever began before this machine was started has a time, too, above 0.
inline int64_t monotonic_ms() { return (int64_t{1} << 40) + monotonic_ns() / 1'000'000; }

}  // namespace capstan
