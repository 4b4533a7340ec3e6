// Makes a piece of background work wait for its share of the disk (disk_pacer.h). One thread at a time uses it.
#pragma once

#include <cstdint>
#include <functional>

namespace capstan::lmdb_store {

// Costs count small requests. This many sequential bytes cost as much as one: a default cloud volume's bandwidth,
// divided by its rate of requests.
inline constexpr uint64_t kBytesPerRequest = 40 << 10;

class DiskPacer;

struct PacedWork {
  DiskPacer* pacer;  // not null
  // Both are asked again during a wait. Urgent or cancelled work does not wait.
  std::function<bool()> is_urgent = [] { return false; };
  std::function<bool()> is_cancelled = [] { return false; };

  static PacedWork urgent(DiskPacer& pacer) {
    return {.pacer = &pacer, .is_urgent = [] { return true; }};
  }
  // Call it before writing, or after reading. Returns true if it has waited.
  bool spend(uint64_t cost) const;
  // The cost that may be spent at once.
  uint64_t burst() const;
};

}  // namespace capstan::lmdb_store
