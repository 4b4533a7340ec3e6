// Remembers when keys last changed, while a shard has branches. It may report a later time than the true one, but never
// an earlier one. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>

#include "quorum/model/record.h"
#include "server/eval/lock_table.h"

namespace capstan {

class RecentChanges {
 public:
  // All keys count as changed at that time.
  void reset(int64_t time_ms) {
    changed_ms_.clear();
    floor_ms_ = latest_ms_ = time_ms;
    prune_at_ = kMinPrunedKeys;
  }

  void add(const Record& record) {
    const int64_t time_ms = record.hlc.ms();
    if (!record.clears.empty() || changed_ms_.size() + record.keys.size() > kMaxKeys)
      return reset(std::max(latest_ms_, time_ms));
    for (const KeyEffect& effect : record.keys) {
      if (effect.database >= kUserDatabases) continue;
      int64_t& known_ms = changed_ms_[KeyRef(effect.database, effect.key).hash];
      known_ms = std::max(known_ms, time_ms);
      latest_ms_ = std::max(latest_ms_, time_ms);
    }
  }

  int64_t last_change_ms(const LockTarget& target) const {
    if (!target.key) return latest_ms_;
    const auto found = changed_ms_.find(target.key->hash);
    return found == changed_ms_.end() ? floor_ms_ : std::max(found->second, floor_ms_);
  }

  bool needs_pruning() const { return changed_ms_.size() >= prune_at_; }
  // Forgets the changes up to that time.
  void prune(int64_t time_ms) {
    floor_ms_ = std::clamp(time_ms, floor_ms_, latest_ms_);
    absl::erase_if(changed_ms_, [this](const auto& each) { return each.second <= floor_ms_; });
    prune_at_ = std::max(kMinPrunedKeys, 2 * changed_ms_.size());
  }

 private:
  static constexpr size_t kMinPrunedKeys = 1024;
  static constexpr size_t kMaxKeys = 200'000;

  absl::flat_hash_map<uint64_t, int64_t> changed_ms_;  // by the hash of the name
  int64_t floor_ms_ = 0;                               // for all other keys
  int64_t latest_ms_ = 0;
  size_t prune_at_ = kMinPrunedKeys;
};

}  // namespace capstan
