// Random numbers for commands. They derive from the record's timestamp, so simulations are reproducible.
#pragma once

#include <cstdint>

#include "base/hash.h"
#include "server/eval/write_set.h"

namespace capstan {

class RandomDraws {
 public:
  explicit RandomDraws(const WriteSet& writes) : writes_(writes) {}

  // Uniform in [0, limit).
  uint64_t below(uint64_t limit) { return mix64(writes_.head().hlc.value, ++draws_) % limit; }

 private:
  const WriteSet& writes_;
  uint64_t draws_ = 0;
};

}  // namespace capstan
