// Estimates how much of the target's maxmemory a snapshot takes (docs/reference/caching.md). It errs on the high side.
#pragma once

#include <vector>

#include "cluster/map/slot_table.h"
#include "formats/rdb/reader.h"

namespace capstan::tools {

class MemoryEstimate {
 public:
  struct Need {
    uint64_t all_bytes = 0;
    uint64_t pinned_bytes = 0;  // of the keys without a TTL
  };

  void add_string(size_t bytes) { value_bytes_ += bytes; }
  // `bytes` includes a list position, a score or an entry ID. The parts are the name and the value.
  void add_element(size_t bytes, size_t longest_part);
  // For a hash field that has one, besides add_element().
  void add_deadline(size_t field_bytes);
  // Counts what was added since the last call.
  void end_key(const rdb::Key& key);
  void discard_key() { value_bytes_ = elements_ = longest_part_ = deadline_bytes_ = 0; }

  Need need(ShardId shard, const SlotTable& table) const;

 private:
  struct SlotBytes {
    uint64_t lasting = 0;
    uint64_t expiring = 0;
  };

  uint64_t size_of(const rdb::Key& key) const;

  std::vector<SlotBytes> slots_;  // empty until the first key
  uint64_t value_bytes_ = 0;
  uint64_t elements_ = 0;
  uint64_t longest_part_ = 0;
  uint64_t deadline_bytes_ = 0;  // of a large hash's order by deadline
};

}  // namespace capstan::tools
