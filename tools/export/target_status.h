// Checks that an export's target can keep its data: that it is a primary, evicts nothing, still has its replicas, and
// has the result on disk.
#pragma once

#include <functional>

#include "tools/connection/server_connection.h"

namespace capstan::tools {

struct TargetStatus {
  // Throws if the server is a replica, which loses all writes at its next synchronization.
  static TargetStatus read(ServerConnection& server);

  // Throws if the server may evict keys, because a later change would then recreate a part of one.
  void require_no_eviction() const;
  // Throws if so many bytes of data do not fit maxmemory.
  void require_room(uint64_t data_bytes) const;
  // The number of replicas that have the writes up to this offset.
  size_t replicas_at(int64_t wanted_offset) const;

  std::string run_id;
  int64_t time_ms = 0;
  bool may_evict = false;
  uint64_t max_bytes = 0;   // 0: no limit
  uint64_t base_bytes = 0;  // that it needs without data
  int64_t offset = 0;
  std::vector<int64_t> replica_offsets;
};

// Waits until a server with a maxmemory has freed the keys that were deleted in the background.
void await_free_memory(ServerConnection& server);

struct ReplicasMissing : std::runtime_error {
  using runtime_error::runtime_error;
};
// Waits until `expected` replicas, and all others that are connected, have the server's writes so far. Throws after
// the timeout, because a replica that has left may have been promoted.
void await_replicas(ServerConnection& server, size_t expected, int timeout_s);

struct Durability {
  bool is_durable = false;
  std::string warning;  // empty unless a crash may bring an earlier state back
};
// Waits until a restart of the server keeps its present data. `on_long_wait` runs once before it waits for a snapshot.
// Throws if the snapshot fails.
Durability make_durable(ServerConnection& server, const std::function<void()>& on_long_wait);

}  // namespace capstan::tools
