// The eviction policies' arithmetic. A key's rank is 32 bits:
//   LRU  the time of its last use, in ticks of 10 ms
//   LFU  that time in seconds (24 bits), and a logarithmic counter of uses (8 bits)
//   TTL  its expiry, in Unix seconds
// The times of use wrap around after 497 and 194 days.
#pragma once

#include "base/random.h"
#include "server/config/eviction_options.h"
#include "server/eval/key_usage.h"

namespace capstan {

class EvictionRanking {
 public:
  using Order = EvictionPolicy::Order;
  // Longer idle times are cut to this one, well before they would wrap around.
  static constexpr int64_t kMaxIdleSeconds = int64_t{365} * 86'400;

  // `options` outlives the object.
  explicit EvictionRanking(const EvictionOptions& options) : options_(options) {}

  // A monotonic clock that starts at 0.
  void set_clock(int64_t now_ms) { now_ms_ = now_ms; }
  int64_t now_ms() const { return now_ms_; }
  bool counts_uses() const { return order() == Order::kLru || order() == Order::kLfu; }

  // An empty history gives the rank of a new key.
  uint32_t rank_of(const KeyUsage::History& history) const;
  KeyUsage::History history_of(uint32_t rank) const;
  uint32_t after_use(uint32_t rank);
  uint32_t with_expiry(uint32_t rank, int64_t expire_at_ms) const;
  // The key with the highest score is evicted first.
  uint32_t score(uint32_t rank);

 private:
  Order order() const { return options_.policy.order; }
  uint32_t lfu_idle_s(uint32_t rank) const;
  uint8_t frequency(uint32_t rank) const;

  const EvictionOptions& options_;
  int64_t now_ms_ = 0;
  Random random_{1};
};

}  // namespace capstan
