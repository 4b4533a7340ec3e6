// Gives the rows of a worker's shards the memory that the node's other charges leave (memory/memory_ledger.h). While
// that is less than cache-memory, cached rows are evicted, and changed rows are flushed earlier. Belongs to the worker.
#pragma once

#include <cstdint>

namespace capstan {

class ClientHost;
struct MemoryNeed;

class RowRoom {
 public:
  // Smaller requests fit in the memory that the plan leaves free.
  static constexpr uint64_t kNotableBytes = 4 << 20;

  explicit RowRoom(ClientHost& host) : host_(host) {}

  // A request is about to need this much memory, so all workers make room for it in their next loop iteration.
  void expect(uint64_t bytes) {
    if (bytes >= kNotableBytes) [[unlikely]]
      announce(bytes);
  }
  // As expect(), from within an evaluation whose need is still growing. Returns false if it has to wait: for other
  // workers' evaluations and unsent replies, or for this worker to evict rows. An evaluation may refer to any row.
  bool has_room_for_evaluation(const MemoryNeed& need);
  // Follows the ledger. Precondition: no command is running.
  void adjust();

 private:
  void announce(uint64_t bytes);
  bool claim(const MemoryNeed& need);
  double available_scale() const;

  ClientHost& host_;
  double scale_ = 1;  // of the shards' limits
  uint64_t announced_bytes_ = 0;
  int64_t announced_ms_ = 0;
  int64_t waits_since_ms_ = 0;  // for a claim
  int64_t refused_ms_ = 0;      // the last claim that was refused
};

}  // namespace capstan
