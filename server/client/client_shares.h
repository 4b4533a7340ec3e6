// One worker's use of the clients' and HTTP's shares of memory (config/memory_plan.h). Requests and replies are counted
// apart, so that neither waits for the other.
#pragma once

#include <absl/container/btree_set.h>

#include "server/memory/request_turns.h"

namespace capstan {

class ClientContext;
class ClientSet;
class ReplyTurns;
class RowRoom;

class ClientShares {
 public:
  ClientShares(ClientContext& context, ClientSet& clients, ReplyTurns& reply_turns, RowRoom& row_room);

  RequestTurns requests;
  RequestTurns weak_requests;  // of the connections that write at EVENTUAL or LOCAL
  RequestTurns http;           // the bodies of requests
  ClientBuffers replies;

  void configure();
  // No connection has such an id.
  uint64_t next_http_id() { return --last_http_id_; }
  // See ReplyBacklog.
  void set_paused(uint64_t client, bool is_paused);
  // Those that wait for a turn, at their connection or at this worker's shards, or are paused.
  size_t waiting_clients() const;

  // --- as in RequestTurns
  int64_t next_turn_ms() const;
  void resume();
  void tick();

 private:
  ClientContext& context_;
  ClientSet& clients_;
  ReplyTurns& reply_turns_;
  RowRoom& row_room_;
  absl::btree_set<uint64_t> paused_;
  uint64_t crowded_bytes_ = UINT64_MAX;  // of all shares together
  uint64_t last_http_id_ = UINT64_MAX;
};

}  // namespace capstan
