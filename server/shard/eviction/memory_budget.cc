#include "server/shard/eviction/memory_budget.h"

#include <algorithm>
#include <cstdlib>
#include <vector>

namespace capstan {

MemoryBudget::MemoryBudget(ShardId shards) {
  for (ShardId shard = 0; shard < shards; ++shard) add(shard);
}

void MemoryBudget::add(ShardId shard) {
  const std::lock_guard lock(mutex_);
  std::unique_ptr<Block>& block = blocks_[shard / kBlockShards];
  if (!block) block = std::make_unique<Block>();
  ids_.insert(shard);
  shards_ = ids_.size();
}

void MemoryBudget::remove(ShardId shard) {
  publish(shard, {});
  const std::lock_guard lock(mutex_);
  ids_.erase(shard);
  shards_ = ids_.size();
}

// Differences are modulo 2^64.
void MemoryBudget::publish(ShardId shard, const Usage& usage) {
  Published& own = published(shard);
  if (usage.counted != own.counted) counted_shards_ += own.counted.exchange(usage.counted) ? ~uint64_t{0} : 1;
  if (usage.bytes != own.bytes) bytes_ += usage.bytes - own.bytes.exchange(usage.bytes);
  if (usage.pinned_bytes != own.pinned_bytes)
    pinned_bytes_ += usage.pinned_bytes - own.pinned_bytes.exchange(usage.pinned_bytes);
  if (usage.keys != own.keys) keys_ += usage.keys - own.keys.exchange(usage.keys);
  if (usage.next_expiry_ms != own.next_expiry_ms) own.next_expiry_ms = usage.next_expiry_ms;
}

void MemoryBudget::publish_sizes(ShardId shard, uint64_t bytes, uint64_t pinned_bytes) {
  const Published& own = published(shard);
  if (own.counted) publish(shard, {true, bytes, pinned_bytes, own.next_expiry_ms, own.keys});
}

MemoryBudget::Shortage MemoryBudget::shortage(uint64_t max_bytes, int64_t now_ms) {
  constexpr size_t kShardsPerMs = 64;
  const auto max_age_ms = static_cast<int64_t>(shards_ / kShardsPerMs);
  if (max_bytes == max_bytes_ && std::abs(now_ms - found_ms_) <= max_age_ms) return {level_, next_expiry_ms_};
  const Shortage found = find_shortage(max_bytes);
  level_ = found.level;
  next_expiry_ms_ = found.next_expiry_ms;
  max_bytes_ = max_bytes;
  found_ms_ = now_ms;
  return found;
}

MemoryBudget::Shortage MemoryBudget::find_shortage(uint64_t max_bytes) const {
  Shortage found;
  std::vector<Usage> usages;
  std::unique_lock lock(mutex_);
  for (const ShardId id : ids_) {
    const Published& shard = published(id);
    if (!shard.counted) continue;
    usages.push_back({true, shard.bytes, shard.pinned_bytes});
    found.next_expiry_ms = std::min(found.next_expiry_ms, shard.next_expiry_ms.load());
  }
  lock.unlock();
  const auto fits = [&](uint64_t level) {
    uint64_t kept = 0;
    for (const Usage& usage : usages) kept += std::min(usage.bytes, std::max(usage.pinned_bytes, level));
    return kept <= max_bytes;
  };
  for (uint64_t highest = max_bytes; found.level < highest;) {
    const uint64_t middle = highest - (highest - found.level) / 2;
    if (fits(middle)) {
      found.level = middle;
    } else {
      highest = middle - 1;
    }
  }
  return found;
}

}  // namespace capstan
