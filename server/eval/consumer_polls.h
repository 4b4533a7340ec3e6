// When each stream consumer last polled this replica without getting an entry. Such polls are frequent, so only a few
// of them become records, and XINFO takes the later of this time and the stored one. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>

namespace capstan {

class ConsumerPolls {
 public:
  // `consumer` is a hash of the database, the key, the group and the name.
  void note(uint64_t consumer, int64_t now_ms) {
    // Deleted consumers would stay for ever. The others fall back on their stored times until they poll again.
    if (times_ms_.size() == kMaxConsumers && !times_ms_.contains(consumer)) times_ms_.clear();
    times_ms_[consumer] = now_ms;
  }
  // Returns 0 if no poll is known.
  int64_t last_ms(uint64_t consumer) const {
    const auto found = times_ms_.find(consumer);
    return found == times_ms_.end() ? 0 : found->second;
  }

 private:
  static constexpr size_t kMaxConsumers = 14'000;

  absl::flat_hash_map<uint64_t, int64_t> times_ms_;
};

}  // namespace capstan
