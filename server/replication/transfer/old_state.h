// How a state transfer has its replica's data file kept (server/shard/previous_file.h).
#pragma once

#include <cstdint>

#include "base/result.h"

namespace capstan {

class OldState {
 public:
  virtual ~OldState() = default;

  // What this replica's keys take in a data file.
  virtual uint64_t key_bytes() const = 0;
  // Call it until it succeeds. An error says what it waits for. kFull: the disk lacks room for a second file, which
  // will grow to `source_bytes`.
  virtual Result<> keep(uint64_t source_bytes) = 0;
  // Durable.
  virtual void drop() = 0;
};

}  // namespace capstan
