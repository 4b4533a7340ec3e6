// A hint to load memory into the CPU caches.
#pragma once

namespace capstan {

// Use this instead of the builtin. GCC takes a function that only prefetches for one without effect, and drops its
// calls; the empty assembly statement prevents that.
[[gnu::always_inline]] inline void prefetch_line(const void* address) {
  __builtin_prefetch(address);
  asm volatile("");
}

}  // namespace capstan
