// maxmemory and the directives that go with it (docs/reference/caching.md).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "resp/glob_rules.h"

namespace capstan {

struct EvictionPolicy {
  enum class Order : uint8_t { kNone, kLru, kLfu, kRandom, kTtl };

  std::string_view name;
  Order order;
  bool volatile_only;  // only keys with a TTL may be evicted
};

inline constexpr EvictionPolicy kEvictionPolicies[] = {
    {"noeviction", EvictionPolicy::Order::kNone, false},
    {"allkeys-lru", EvictionPolicy::Order::kLru, false},
    {"allkeys-lfu", EvictionPolicy::Order::kLfu, false},
    {"allkeys-random", EvictionPolicy::Order::kRandom, false},
    {"volatile-lru", EvictionPolicy::Order::kLru, true},
    {"volatile-lfu", EvictionPolicy::Order::kLfu, true},
    {"volatile-random", EvictionPolicy::Order::kRandom, true},
    {"volatile-ttl", EvictionPolicy::Order::kTtl, true},
};

// The default of maxmemory-patterns.
inline constexpr std::string_view kAllKeysPattern = "*";

struct EvictionOptions {
  struct Pattern {
    std::string pattern;
    bool operator==(const Pattern&) const = default;
  };

  uint64_t max_bytes = 0;  // 0: no limit
  EvictionPolicy policy = kEvictionPolicies[0];
  uint32_t samples = 5;
  uint32_t lfu_log_factor = 10;
  uint32_t lfu_decay_minutes = 1;
  bool evicts_old_data = false;
  uint64_t max_keys = UINT64_MAX;     // that the node has the memory to index
  resp::GlobRules<Pattern> patterns;  // if there are any, other keys neither count nor get evicted

  bool is_confined() const { return !patterns.empty(); }
  bool covers(std::string_view key) const { return !is_confined() || patterns.match(key) != nullptr; }
  // Keys that the operator has not declared as a cache may be lost, so data that is loaded has to fit.
  bool endangers_data() const { return evicts() && !is_confined(); }
  bool evicts() const { return max_bytes != 0 && policy.order != EvictionPolicy::Order::kNone; }
  void set_policy(std::string_view name) {
    for (const EvictionPolicy& known : kEvictionPolicies) {
      if (known.name == name) policy = known;
    }
  }
};

}  // namespace capstan
