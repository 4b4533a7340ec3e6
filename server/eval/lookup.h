// The results of a command's reads.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

#include "quorum/model/record.h"

namespace capstan {

enum class Lookup {
  kMissing,  // no such key
  kFound,
  kWrongType,  // WRONGTYPE
};

// An element of a collection. Ids are members, fields and positions; a sorted set's value is its score, 8 bytes.
struct Element {
  std::string_view id;
  std::string_view value;
  int64_t expire_at_ms = kNeverExpires;  // only of a hash field
};

struct LookupCounts {
  uint32_t hits = 0;
  uint32_t misses = 0;
};

// Collects what statistics and eviction need to know about a command's reads.
class LookupCounter {
 public:
  void count(bool hit) { ++(hit ? counts_.hits : counts_.misses); }
  // Returns the counts since the last call.
  LookupCounts take() { return std::exchange(counts_, {}); }
  void restore(LookupCounts counts) { counts_ = counts; }

  bool counts_as_use() const { return use_; }
  // Further reads leave the keys' idle time alone (TYPE, OBJECT, TTL), until take_use() or the next record.
  void without_use() { use_ = false; }
  // Returns whether the last command counted as a use, and ends without_use().
  bool take_use() { return std::exchange(use_, true); }

 private:
  LookupCounts counts_;
  bool use_ = true;
};

}  // namespace capstan
