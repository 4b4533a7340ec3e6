// Estimates whether a store's file is in the page cache, from what its latest reads have met. Any thread.
#pragma once

#include <atomic>
#include <cstdint>

namespace capstan::lmdb_store {

class CacheGauge {
 public:
  // So many look-ups in a row must need no disk. This bounds the share of reads for which a worker waits.
  static constexpr int64_t kWarmHits = 1000;

  bool is_warm() const { return hits_needed_.load(std::memory_order_relaxed) <= 0; }
  void note_miss() { hits_needed_.store(kWarmHits, std::memory_order_relaxed); }
  void note_hits(int64_t count) { hits_needed_.fetch_sub(count, std::memory_order_relaxed); }

  // The whole file is being read into the page cache.
  bool is_preloading() const { return preloading_; }
  void set_preloading(bool preloading) { preloading_ = preloading; }

 private:
  std::atomic<int64_t> hits_needed_{0};
  std::atomic<bool> preloading_{false};
};

// How often the calling thread has waited for a page of a mapped file: its major page faults.
uint64_t thread_disk_waits();

}  // namespace capstan::lmdb_store
