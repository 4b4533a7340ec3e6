// Detects a data directory that was restored from an older copy. A run lasts from a start of the server to its end.
// Each directory lists its runs and how far their journals got, and each node remembers the furthest point that it has
// heard of from the others. A directory that does not contain such a point has forgotten votes or acknowledgements.
// A counter would not do: the restored copy could count past the point while it is cut off.
#pragma once

#include <cstdint>
#include <vector>

#include "base/bytes.h"

namespace capstan::cluster {

struct RunProgress {
  static constexpr uint64_t kUnknown = UINT64_MAX;

  uint64_t run = 0;                 // the start time in microseconds; grows with every run of a directory
  std::vector<uint64_t> positions;  // by worker: its journal is durable up to here
  bool operator==(const RunProgress&) const = default;

  // Reports of one run may arrive in any order.
  void advance_to(const RunProgress& other);
  void encode(Encoder& out) const;
  static RunProgress decode(Decoder& in);
};

struct RunHistory {
  static constexpr size_t kMaxRuns = 64;

  uint64_t horizon = 0;           // earlier runs are not checked
  std::vector<RunProgress> runs;  // oldest first; a position that is left out is kUnknown

  void begin_run(uint64_t now_us);
  bool contains(const RunProgress& point) const;
  void encode(Encoder& out) const;
  static RunHistory decode(Decoder& in);
};

}  // namespace capstan::cluster
