// The counters of the statistics that have a value for each command or level. figures.h has the others.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>

namespace capstan {

// Only its worker's thread writes it, and any thread may read it.
class Counter {
 public:
  Counter() = default;
  Counter(const Counter& other) : value_(other.get()) {}
  Counter& operator=(const Counter&) = delete;

  void add(uint64_t n = 1) { value_.store(value_.load(std::memory_order_relaxed) + n, std::memory_order_relaxed); }
  void set(uint64_t n) { value_.store(n, std::memory_order_relaxed); }
  uint64_t get() const { return value_.load(std::memory_order_relaxed); }

 private:
  std::atomic<uint64_t> value_{0};
};

// Times by powers of two: bucket i counts those below bucket_limit_ns(i) that are in none before it; the last one
// counts all longer ones, too.
inline constexpr size_t kLatencyBuckets = 24;
constexpr uint64_t bucket_limit_ns(size_t bucket) { return uint64_t{1024} << bucket; }
constexpr size_t latency_bucket(uint64_t elapsed_ns) {
  return std::min<size_t>(static_cast<size_t>(std::bit_width(elapsed_ns >> 10)), kLatencyBuckets - 1);
}

// INFO commandstats and latencystats of one command.
struct CommandCounters {
  uint64_t calls = 0;
  uint64_t nanoseconds = 0;
  uint64_t rejected = 0;  // refused before they ran: arity, permissions, out of memory, …
  uint64_t failed = 0;    // ran and replied an error
  std::array<uint64_t, kLatencyBuckets> latencies{};
};

}  // namespace capstan
