// The part of a follower's dirty memory that its own clients can always use. The leader's records do not wait for this
// replica's flushes, so they could otherwise keep the dirty memory full until all weak writes here have timed out.
#pragma once

#include <algorithm>
#include <cstdint>

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

class DirtyReserve {
 public:
  explicit DirtyReserve(lmdb_store::Keyspace& keyspace) : keyspace_(keyspace) {}

  // The size of deferred elements is not known yet.
  bool has_room() const { return used_ < size() && !keyspace_.applier().has_deferred(); }
  // Only writes into full memory can overdraw the reserve.
  void note_write(uint64_t unflushed_before) {
    used_ += std::max(keyspace_.unflushed_bytes(), unflushed_before) - unflushed_before;
    if (!keyspace_.is_dirty_memory_full()) used_ = std::min(used_, size());
  }
  // Assumes that the job has written the same fraction of the clients' rows as of all rows.
  void note_flush(uint64_t job_bytes) {
    const auto left = static_cast<double>(keyspace_.unflushed_bytes());
    used_ = static_cast<uint64_t>(static_cast<double>(used_) * left / (left + static_cast<double>(job_bytes + 1)));
  }

 private:
  uint64_t size() const { return keyspace_.memory().dirty_limit() / 2; }

  lmdb_store::Keyspace& keyspace_;
  uint64_t used_ = 0;
};

}  // namespace capstan
