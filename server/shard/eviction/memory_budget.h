// Divides maxmemory among the shards of a node. While their keys fit together, no shard has a limit of its own. When
// they do not, the largest shards are cut to a common level (max-min fairness).
//
// Any worker may call it, but only a shard's worker publishes that shard. Nothing here takes a lock, so a reader may
// see the figures of different moments.
#pragma once

#include <atomic>
#include <cstdint>
#include <vector>

#include "base/ids.h"

namespace capstan {

class MemoryBudget {
 public:
  struct Usage {
    bool counted = false;  // the node has a replica whose keys count
    uint64_t bytes = 0;
    uint64_t pinned_bytes = 0;           // the part that the policy may not evict
    int64_t next_expiry_ms = INT64_MAX;  // no key has an earlier TTL
  };

  explicit MemoryBudget(ShardId shards) : shards_(shards) {}

  void publish(ShardId shard, const Usage& usage);

  uint64_t shards() const { return shards_.size(); }
  uint64_t counted_shards() const { return counted_shards_; }
  // The sums over the other shards. Only the worker of `shard` may ask.
  uint64_t bytes_beside(ShardId shard) const { return bytes_ - shards_[shard].bytes; }
  uint64_t pinned_bytes_beside(ShardId shard) const { return pinned_bytes_ - shards_[shard].pinned_bytes; }

  struct Shortage {
    uint64_t level = 0;  // all keys fit if no shard keeps more than this, or than its pinned bytes
    int64_t next_expiry_ms = INT64_MAX;
  };
  // It reads all shards, so the result is reused for a millisecond or more.
  Shortage shortage(uint64_t max_bytes, int64_t now_ms);

 private:
  struct alignas(64) Published {
    std::atomic<bool> counted{false};
    std::atomic<uint64_t> bytes{0};
    std::atomic<uint64_t> pinned_bytes{0};
    std::atomic<int64_t> next_expiry_ms{INT64_MAX};
  };

  Shortage find_shortage(uint64_t max_bytes) const;

  std::vector<Published> shards_;
  std::atomic<uint64_t> counted_shards_{0};
  std::atomic<uint64_t> bytes_{0};
  std::atomic<uint64_t> pinned_bytes_{0};
  // The last shortage, and its arguments.
  std::atomic<uint64_t> level_{0};
  std::atomic<int64_t> next_expiry_ms_{INT64_MAX};
  std::atomic<uint64_t> max_bytes_{0};
  std::atomic<int64_t> found_ms_{0};
};

}  // namespace capstan
