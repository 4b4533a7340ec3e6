// The STRONG requests of a simulated run with transactions across shards, as their clients saw them.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "server/testing/command_model_testing.h"

namespace capstan {

struct ObservedTransaction {
  enum class Fate : uint8_t { kUnknown, kCommitted, kNoEffect };

  std::vector<CommandWords> commands;
  // Positions in the order of all requests and replies. A request with an ID lasts from its first copy to its result.
  uint64_t begin = 0;
  uint64_t end = 0;
  Fate fate = Fate::kUnknown;
  std::vector<std::string> replies;  // one for each command, if it has committed
  std::vector<size_t> follows;  // positions of requests that must take effect earlier, although they overlap in time
};

// Every key's elements after the run, in order. A string is one element.
using FinalValues = std::map<std::string, std::vector<std::string>>;

// Each range of slots has keys of these kinds. The name is part of the key.
namespace transaction_keys {
// Only RPUSH of unique values changes these lists.
inline constexpr const char* kLog = "log";
// Transfers keep the sum of these strings. Every MGET of more than two keys reads all of them.
inline constexpr const char* kAccount = "account";
inline constexpr int64_t kFirstBalance = 100;
// LMOVE moves unique coins between these lists. A request that reads one reads all.
inline constexpr const char* kPurse = "purse";
inline constexpr size_t kCoinsPerShard = 4;
// Only MSETNX of two keys with a unique value sets these strings.
inline constexpr const char* kClaim = "claim";
// A client adds a member to this set at a weak level, and then looks for it with SISMEMBER in a transaction.
inline constexpr const char* kNotes = "notes";

inline bool is_kind(const std::string& key, const char* kind) { return key.contains(kind); }
}  // namespace transaction_keys

}  // namespace capstan
