#include "server/shard/eviction/eviction_ranking.h"

#include <algorithm>

namespace capstan {
namespace {

constexpr int64_t kLruTickMs = 10;
constexpr int64_t kLruTicksPerSecond = 1000 / kLruTickMs;
// Above zero, so that a new key outlasts those whose counters have decayed.
constexpr uint8_t kNewKeyFrequency = 5;

}  // namespace

uint32_t EvictionRanking::rank_of(const KeyUsage::History& history) const {
  if (order() == Order::kLfu)
    return static_cast<uint32_t>(now_ms_ / 1000) << 8 | history.frequency.value_or(kNewKeyFrequency);
  const int64_t idle_s = std::min(history.idle_s.value_or(0), kMaxIdleSeconds);
  return static_cast<uint32_t>(now_ms_ / kLruTickMs - idle_s * kLruTicksPerSecond);
}

KeyUsage::History EvictionRanking::history_of(uint32_t rank) const {
  if (order() == Order::kLfu) return {std::nullopt, frequency(rank)};
  if (order() == Order::kLru) return {(rank_of({}) - rank) / kLruTicksPerSecond, std::nullopt};
  return {};
}

uint32_t EvictionRanking::lfu_idle_s(uint32_t rank) const {
  return (static_cast<uint32_t>(now_ms_ / 1000) - (rank >> 8)) & 0xff'ffff;
}

// The counter loses one at the end of every decay period.
uint8_t EvictionRanking::frequency(uint32_t rank) const {
  const int64_t period_s = int64_t{options_.lfu_decay_minutes} * 60;
  const int64_t now_s = now_ms_ / 1000;
  const int64_t periods = period_s == 0 ? 0 : now_s / period_s - (now_s - lfu_idle_s(rank)) / period_s;
  return static_cast<uint8_t>(std::max<int64_t>((rank & 0xff) - periods, 0));
}

uint32_t EvictionRanking::after_use(uint32_t rank) {
  if (order() != Order::kLfu) return order() == Order::kLru ? rank_of({}) : rank;
  uint8_t count = frequency(rank);
  const uint64_t earned = std::max(count, kNewKeyFrequency) - uint64_t{kNewKeyFrequency};
  if (count < UINT8_MAX && random_.below(earned * options_.lfu_log_factor + 1) == 0) ++count;
  return rank_of({std::nullopt, count});
}

uint32_t EvictionRanking::with_expiry(uint32_t rank, int64_t expire_at_ms) const {
  return order() == Order::kTtl ? static_cast<uint32_t>(std::clamp<int64_t>(expire_at_ms / 1000, 0, UINT32_MAX)) : rank;
}

uint32_t EvictionRanking::score(uint32_t rank) {
  if (order() == Order::kLru) return rank_of({}) - rank;
  if (order() == Order::kLfu) return (0xffu - frequency(rank)) << 24 | lfu_idle_s(rank);
  return order() == Order::kTtl ? ~rank : static_cast<uint32_t>(random_.next());
}

}  // namespace capstan
