// Gives the rows of a worker's shards the memory that the node's other charges leave (memory/memory_ledger.h). While
// that is less than cache-memory, cached rows are evicted, and changed rows are flushed earlier. Belongs to the worker.
#pragma once

#include <cstdint>

#include "server/execution/task.h"
#include "server/memory/evaluation_turns.h"
#include "server/memory/request_memory.h"

namespace capstan {

class ClientHost;

class RowRoom {
 public:
  // Smaller requests fit in the memory that the plan leaves free.
  static constexpr uint64_t kNotableBytes = 4 << 20;

  explicit RowRoom(ClientHost& host);

  // A request is about to need this much memory, so all workers make room for it in their next loop iteration.
  void expect(uint64_t bytes) {
    if (bytes >= kNotableBytes) [[unlikely]]
      announce(bytes);
  }
  // As expect(), from within an evaluation whose need is still growing. It may have to wait: for other workers'
  // evaluations, unsent replies and flushes, or for this worker to evict rows. An evaluation may refer to any row.
  HasRoom has_room_for_evaluation(const MemoryNeed& need);
  // Returns true if the queue's first task has just been refused room. resume() will then have it run again.
  bool holds_back(const ClientShard& queue);
  // Call it in every loop iteration. Precondition: no command is running.
  void resume() {
    refused_ = {};
    if (next_turn_ms() != INT64_MAX) [[unlikely]]
      give_turn();
  }
  // When resume() is due, on the monotonic clock; INT64_MAX: nobody waits.
  int64_t next_turn_ms() const { return turns_.next_turn_ms(); }
  size_t waiting_clients() const { return turns_.waiters(); }
  // Follows the ledger. Precondition: no command is running.
  void adjust();

 private:
  void announce(uint64_t bytes);
  EvaluationRoom evaluation_room(int64_t now_ms) const;
  bool must_evict_rows() const;
  void give_turn();
  double available_scale() const;

  ClientHost& host_;
  double scale_ = 1;  // of the shards' limits
  uint64_t announced_bytes_ = 0;
  int64_t announced_ms_ = 0;
  EvaluationTurns<ClientShard> turns_;
  MemoryNeed refused_;  // until its task waits
};

}  // namespace capstan
