// Divides maxmemory among the shards of a node. While their keys fit together, no shard has a limit of its own. When
// they do not, the largest shards are cut to a common level (max-min fairness).
//
// Any worker may call it, but only a shard's worker publishes that shard. Publishing takes no lock, so a reader may
// see the figures of different moments.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <set>

#include "cluster/map/slot_table.h"

namespace capstan {

class MemoryBudget {
 public:
  struct Usage {
    bool counted = false;  // the node has a replica whose keys count
    uint64_t bytes = 0;
    uint64_t pinned_bytes = 0;           // the part that the policy may not evict
    int64_t next_expiry_ms = INT64_MAX;  // no key has an earlier TTL
    uint64_t keys = 0;                   // in the index
  };

  // Begins with the shards below that id.
  explicit MemoryBudget(ShardId shards = 0);

  // On the shard's worker. A shard is added before it publishes.
  void add(ShardId shard);
  void remove(ShardId shard);
  void publish(ShardId shard, const Usage& usage);
  // Changes only the sizes, and only of a shard that counts.
  void publish_sizes(ShardId shard, uint64_t bytes, uint64_t pinned_bytes);

  uint64_t shards() const { return shards_; }
  uint64_t counted_shards() const { return counted_shards_; }
  uint64_t bytes() const { return bytes_; }
  // The sums over the other shards. Only the worker of `shard` may ask.
  uint64_t bytes_beside(ShardId shard) const { return bytes_ - published(shard).bytes; }
  uint64_t keys_beside(ShardId shard) const { return keys_ - published(shard).keys; }
  uint64_t pinned_bytes_beside(ShardId shard) const { return pinned_bytes_ - published(shard).pinned_bytes; }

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
    std::atomic<uint64_t> keys{0};
  };

  // Blocks are created as needed and never move, so that a worker reads its shards' entries without the lock.
  static constexpr ShardId kBlockShards = 64;
  using Block = std::array<Published, kBlockShards>;

  Published& published(ShardId shard) const { return (*blocks_[shard / kBlockShards])[shard % kBlockShards]; }
  Shortage find_shortage(uint64_t max_bytes) const;

  mutable std::mutex mutex_;  // guards ids_ and the creation of blocks
  std::set<ShardId> ids_;
  std::array<std::unique_ptr<Block>, SlotTable::kIdLimit / kBlockShards> blocks_;
  std::atomic<uint64_t> shards_{0};
  std::atomic<uint64_t> counted_shards_{0};
  std::atomic<uint64_t> bytes_{0};
  std::atomic<uint64_t> pinned_bytes_{0};
  std::atomic<uint64_t> keys_{0};
  // The last shortage, and its arguments.
  std::atomic<uint64_t> level_{0};
  std::atomic<int64_t> next_expiry_ms_{INT64_MAX};
  std::atomic<uint64_t> max_bytes_{0};
  std::atomic<int64_t> found_ms_{0};
};

}  // namespace capstan
