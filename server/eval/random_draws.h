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
  uint64_t below(uint64_t limit) {
    return (seed_ != 0 ? mix64(seed_, ++seeded_draws_) : mix64(writes_.head().hlc.value, ++draws_)) % limit;
  }

  // A request that is set aside must draw the same numbers again. Otherwise it would go on until it drew cached pages,
  // and so prefer those. Until unseed(), the draws follow from the seed. With 0 this picks one, and returns it.
  uint64_t seed(uint64_t seed) {
    seeded_draws_ = 0;
    return seed_ = seed != 0 ? seed : mix64(writes_.head().hlc.value, ++draws_) | 1;
  }
  void unseed() { seed_ = 0; }
  bool is_seeded() const { return seed_ != 0; }

 private:
  const WriteSet& writes_;
  uint64_t draws_ = 0;
  uint64_t seed_ = 0;
  uint64_t seeded_draws_ = 0;
};

}  // namespace capstan
