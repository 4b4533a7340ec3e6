// The memory of one LruCache, as a part of the limit for the caches of all threads. A cache may use what the others
// leave. When the limit is reached, those that hold more than an even part shrink.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>

namespace capstan::json {

// Of one cache, however much memory the node has.
inline constexpr size_t kMaxCacheBytes = size_t{16} << 20;

class CacheMemory {
 public:
  // For the whole process. Each of the threads has two caches.
  static void set_limit(size_t bytes, unsigned threads) {
    limit_.store(bytes, std::memory_order_relaxed);
    even_part_.store(bytes / 2 / threads, std::memory_order_relaxed);
  }
  static size_t most_for_one() { return std::min(kMaxCacheBytes, limit_.load(std::memory_order_relaxed)); }

  CacheMemory() = default;
  CacheMemory(const CacheMemory&) = delete;
  ~CacheMemory() { all_bytes_ -= published_bytes_; }

  size_t bytes() const { return bytes_; }
  void set(size_t bytes) {
    bytes_ = bytes;
    if (std::max(bytes, published_bytes_) - std::min(bytes, published_bytes_) < kPublishedStepBytes) return;
    all_bytes_ += bytes - published_bytes_;  // modulo 2^64
    published_bytes_ = bytes;
  }
  bool crowds_others() const {
    return bytes_ > even_part_.load(std::memory_order_relaxed) &&
           all_bytes_.load(std::memory_order_relaxed) - published_bytes_ + bytes_ >
               limit_.load(std::memory_order_relaxed);
  }
  bool is_exceeded() const { return bytes_ > kMaxCacheBytes || crowds_others(); }

 private:
  // Smaller changes stay within the thread, so that threads rarely write the shared sum.
  static constexpr size_t kPublishedStepBytes = 32 << 10;

  static inline std::atomic<size_t> limit_ = SIZE_MAX;
  static inline std::atomic<size_t> even_part_ = SIZE_MAX;
  static inline std::atomic<size_t> all_bytes_ = 0;

  size_t bytes_ = 0;
  size_t published_bytes_ = 0;  // its part of all_bytes_
};

}  // namespace capstan::json
