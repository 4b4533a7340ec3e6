// Divides a volume's free space, so that deleting still works when the server's own writes have filled it
// (docs/storage.md, "Full disks"). A pure value, which each worker recomputes from time to time.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan::lmdb_store {

struct DiskBudget {
  struct Volume {
    uint64_t free_bytes = 0;
    uint64_t reusable_bytes = 0;  // free pages in the worker's data files
    uint64_t reserve_bytes = 0;
    uint64_t workers = 1;
    uint64_t shards = 1;
  };

  bool in_reserve = false;              // commands that add data are refused
  bool is_reserve_half_used = false;    // even a committed bulk write waits
  bool keeps_spares = true;             // journal segments
  uint64_t journal_bytes = UINT64_MAX;  // per worker, unflushed
  uint64_t dirty_bytes = UINT64_MAX;  // per shard: of unflushed rows, and of the pages that one LMDB transaction copies
  uint64_t reserve_bytes = 0;
  uint64_t free_bytes = INT64_MAX;

  // What the flushes of one of the volume's shards may spend on splitting pages, given the free pages of its file.
  uint64_t bytes_for_splits(uint64_t shards, uint64_t reusable_bytes) const {
    return (free_bytes / shards + reusable_bytes) / 2;
  }
  // What a rewrite that makes a file smaller must leave free. It may borrow the rest of the reserve.
  uint64_t floor_for_shrinking() const {
    constexpr uint64_t kLeastBytes = 2 << 20;
    return std::max(reserve_bytes / 3, kLeastBytes);
  }

  // Deleting keys frees pages of the data file, but does not shrink it. So those pages make up for most of the reserve.
  static DiskBudget of(const Volume& volume) {
    constexpr uint64_t kLeastBytes = 128 << 10;
    if (volume.reserve_bytes == 0) return {};
    const uint64_t credit = std::min(volume.reusable_bytes / 2, volume.reserve_bytes / 4 * 3);
    return {.in_reserve = (volume.free_bytes < volume.reserve_bytes - credit),
            .is_reserve_half_used = (volume.free_bytes < (volume.reserve_bytes - credit) / 2),
            .keeps_spares = (volume.free_bytes / 4 > volume.reserve_bytes),
            .journal_bytes = std::max(volume.free_bytes / 4 / volume.workers, kLeastBytes),
            .dirty_bytes = std::max(volume.free_bytes / 16 / volume.shards, kLeastBytes),
            .reserve_bytes = volume.reserve_bytes,
            .free_bytes = volume.free_bytes};
  }
};

}  // namespace capstan::lmdb_store
