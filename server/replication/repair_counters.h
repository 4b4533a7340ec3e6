// A replica's counters of anti-entropy and state transfers since the process started (docs/reference/storage.md).
#pragma once

#include <cstdint>

namespace capstan {

struct RepairCounters {
  uint64_t comparisons = 0;
  uint64_t differing_buckets = 0;
  uint64_t unresolved_buckets = 0;
  uint64_t skipped_keys = 0;
  uint64_t comparison_bytes = 0;
  uint64_t repaired_keys = 0;
  uint64_t transfers = 0;
  uint64_t transfer_keys = 0;
  uint64_t transfer_bytes = 0;
  bool has_unresolved_buckets = false;  // after the last comparison
};

}  // namespace capstan
