// Chooses the worker for a new connection. A shard's worker does work that no other can, so it leaves most connections
// to the workers without a shard. It takes the first one, because a lone client is faster without a hand-over between
// threads. Any thread may use it.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>
#include <vector>

namespace capstan {

class ConnectionPlacement {
 public:
  explicit ConnectionPlacement(unsigned workers) : workers_(workers) {}

  // `owners` are the workers that have shards, ascending. If the result is not the acceptor, the connection counts as
  // in transit until arrived(). A worker that is slow to take its connections gets no more of them.
  unsigned choose(unsigned acceptor, std::span<const unsigned> owners);
  void arrived(unsigned worker) { workers_[worker].in_transit.fetch_sub(1, std::memory_order_relaxed); }

  void opened(unsigned worker) { workers_[worker].open.fetch_add(1, std::memory_order_relaxed); }
  void closed(unsigned worker) { workers_[worker].open.fetch_sub(1, std::memory_order_relaxed); }

 private:
  struct Connections {
    std::atomic<uint32_t> open{0};
    std::atomic<uint32_t> in_transit{0};
  };

  std::vector<Connections> workers_;
};

}  // namespace capstan
