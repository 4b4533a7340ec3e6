// A replica's counters of anti-entropy and state transfers since the process started (docs/storage.md).
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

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

inline constexpr std::pair<std::string_view, uint64_t RepairCounters::*> kRepairInfoFields[] = {
    {"anti_entropy_comparisons", &RepairCounters::comparisons},
    {"anti_entropy_differing_buckets", &RepairCounters::differing_buckets},
    {"anti_entropy_unresolved_buckets", &RepairCounters::unresolved_buckets},
    {"anti_entropy_skipped_keys", &RepairCounters::skipped_keys},
    {"anti_entropy_bytes", &RepairCounters::comparison_bytes},
    {"anti_entropy_repaired_keys", &RepairCounters::repaired_keys},
    {"state_transfers", &RepairCounters::transfers},
    {"state_transfer_keys", &RepairCounters::transfer_keys},
    {"state_transfer_bytes", &RepairCounters::transfer_bytes},
};

}  // namespace capstan
