// Estimates the memory that exported keys take in Redis, with the export's own keys. It assumes Redis' default limits
// for compact encodings.
#pragma once

#include "tools/export/change_batch.h"

namespace capstan::tools {

class TargetSize {
 public:
  // Redis 7.0 has no listpacks for sets.
  explicit TargetSize(bool packs_sets) : packs_sets_(packs_sets) {}

  // Precondition: the batch has only pieces of a snapshot.
  void add(const ChangeBatch& batch);
  uint64_t bytes() const;

 private:
  void add_key(const KeyDelta& delta);

  const bool packs_sets_;
  uint64_t bytes_ = 0;
  uint64_t expiring_keys_ = 0;
};

}  // namespace capstan::tools
