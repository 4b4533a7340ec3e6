// What a stream remembers for XADD with IDMP.
#pragma once

#include <string>
#include <vector>

#include "formats/rdb/format.h"

namespace capstan::rdb {

struct IdempotencyState {
  static constexpr uint64_t kDefaultLimit = 100;
  static constexpr uint64_t kLongestDurationS = 86'400;
  static constexpr uint64_t kLargestSize = 10'000;

  uint64_t duration_s = kDefaultLimit;
  uint64_t max_size = kDefaultLimit;  // records per producer
  uint64_t added = 0;
  uint64_t duplicates = 0;

  bool has_default_limits() const { return duration_s == kDefaultLimit && max_size == kDefaultLimit; }
  bool operator==(const IdempotencyState&) const = default;
};

struct IdempotencyRecord {
  std::string message;
  EntryId entry;
};

struct Producer {
  std::string name;
  std::vector<IdempotencyRecord> records;  // oldest first
};

}  // namespace capstan::rdb
