// Divides changes into batches that a target can take. Each batch becomes one request and one record, which must fit
// the target's memory (docs/reference/storage.md, "Large requests").
#pragma once

#include <absl/container/flat_hash_map.h>

#include <string>
#include <string_view>
#include <vector>

#include "formats/feed/changes.h"
#include "formats/protocol/request_cost.h"

namespace capstan::backup {

// The cost up to which changes that clients can see are applied as one record. A node with 128 MiB accepts that.
inline constexpr uint64_t kMaxVisibleBatchCost = 64 << 20;
// The cost of the batches into which changes are divided.
inline constexpr uint64_t kMaxBatchCost = 16 << 20;

// Estimates the memory that a target needs to apply changes as one record.
class BatchCost {
 public:
  void add(const Change& change);
  void add(std::string_view changes);
  uint64_t bytes() const { return request_cost(size_, true); }

 private:
  RequestSize size_;
  // Of the strings that the record assigns, by the hash of their key. A splice becomes part of such a value, together
  // with the zeros before it.
  absl::flat_hash_map<uint64_t, uint64_t> lengths_;
};

// Returns at least one batch. The changes stay together if they cost at most `max_whole_cost`, and further batches add
// their siblings. Only a single element of a collection, or a second long sibling, can exceed kMaxBatchCost otherwise.
std::vector<std::string> load_batches(std::string changes, uint64_t max_whole_cost);

}  // namespace capstan::backup
