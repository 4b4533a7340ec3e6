// One worker's use of the clients' and HTTP's shares of memory (config/memory_plan.h). Requests and replies each have
// half of the clients' share, so that neither waits for the other.
#pragma once

#include "server/client/client_buffers.h"

namespace capstan {

class ClientHost;

class ClientShares {
 public:
  explicit ClientShares(ClientHost& host) : host_(host) {}

  ClientBuffers requests;
  ClientBuffers http;  // the bodies of requests
  ClientBuffers replies;

  void configure();
  // No connection has such an id.
  uint64_t next_http_id() { return --last_http_id_; }
  void set_unsent(uint64_t client, size_t bytes) { replies.set(client, bytes); }
  void note_sent(uint64_t client, size_t bytes) { replies.note_transfer(client, bytes); }

  // --- as in ClientBuffers
  bool has_resumable() const;
  void resume();
  void tick();

 private:
  ClientHost& host_;
  uint64_t last_http_id_ = UINT64_MAX;
};

}  // namespace capstan
