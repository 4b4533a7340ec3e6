// Enforces maxmemory-clients on the connections of one worker (docs/reference/clients.md, "Memory and idle clients").
// Workers share only the node's sum. When that is too high, each worker that has more than its even share closes
// clients.
#pragma once

#include "server/client/connection.h"

namespace capstan {

class ClientContext;
class ClientSet;

class ClientEviction {
 public:
  // Smaller connections are neither counted nor closed. The count of a larger one may be off by this much.
  static constexpr size_t kSmallBytes = 32 << 10;

  ClientEviction(ClientContext& context, ClientSet& clients) : context_(context), clients_(clients) {}

  // Call it when the connection's memory may have changed.
  void count(Connection& connection) {
    const size_t bytes = connection.memory_bytes();
    if (bytes >= connection.counted_bytes + kSmallBytes || bytes + kSmallBytes <= connection.counted_bytes) [[unlikely]]
      recount(connection);
  }
  void recount(Connection& connection);
  uint64_t counted_bytes() const { return own_bytes_; }

  // The rest frees buffers, so no command may be running.
  void after_commands(Connection& connection) {
    connection.dead() ? connection.drop_buffers() : count(connection);
    enforce_hard_limit();
  }
  void enforce_hard_limit() {
    if (own_bytes_ != 0) [[unlikely]]
      evict(false);
  }
  void close_stalled_clients() { evict(true); }

 private:
  void evict(bool only_stalled);

  ClientContext& context_;
  ClientSet& clients_;
  uint64_t own_bytes_ = 0;      // the sum of the connections' counted_bytes
  uint64_t largest_bytes_ = 0;  // at most that of the largest connection
};

}  // namespace capstan
