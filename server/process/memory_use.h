// What the process uses of memory: as the allocator counts it (jemalloc, where it is linked in), and as the kernel
// does.
#pragma once

#include <cstdint>
#include <string>

namespace capstan {

struct MemoryUse {
  uint64_t used_bytes = 0;      // allocated; without jemalloc the same as resident_bytes
  uint64_t active_bytes = 0;    // in pages that hold allocations
  uint64_t mapped_bytes = 0;    // in memory that the allocator holds
  uint64_t resident_bytes = 0;  // of the whole process, pages of LMDB's maps included
  uint64_t peak_bytes = 0;      // the most that used_bytes was at any call
  uint64_t startup_bytes = 0;   // what used_bytes was at the first call
};

// For reports: a / b, or 0 if b is 0.
inline double byte_ratio(uint64_t a, uint64_t b) {
  return b == 0 ? 0 : static_cast<double>(a) / static_cast<double>(b);
}

// Any thread. Called about once per second for the peak.
MemoryUse memory_use();
// What this thread has allocated, less what it has freed; 0 without jemalloc. It takes a few nanoseconds.
int64_t thread_allocated_bytes();
// "jemalloc-5.3.0", or "libc".
std::string allocator_name();
// The allocator's own report; empty if it makes none.
std::string allocator_statistics();
// Gives memory back to the kernel that holds no allocations (MEMORY PURGE).
void purge_memory();
// The same, if the free pages take much of the limit. Each thread has its own, and keeps them for seconds.
void purge_memory_near(uint64_t limit_bytes);
// Starts or stops the allocator's threads that do so over time. They do not survive a fork.
void set_background_purge(bool enabled);

}  // namespace capstan
