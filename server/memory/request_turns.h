// Makes a worker's clients take turns to send while their requests fill a share (docs/reference/clients.md, "Taking
// turns").
//
// A request that is half read frees its memory only by finishing, and its final size may be unknown. So while such
// requests fill the share, one client per worker, the *finisher*, is read until its request is complete. It does no
// I/O. Belongs to the worker.
#pragma once

#include <functional>

#include "server/memory/client_buffers.h"
#include "server/memory/share_turns.h"

namespace capstan {

class RequestTurns {
 public:
  // A client may always hold this many bytes of requests.
  static constexpr size_t kFreeBytes = 16 << 10;

  explicit RequestTurns(ShareCounters& node) : buffers_(node) {}

  // `limit` is the node's.
  void configure(uint64_t limit, size_t step_bytes, unsigned workers);
  ClientBuffers& buffers() { return buffers_; }
  const ClientBuffers& buffers() const { return buffers_; }
  size_t waiting_clients() const { return reads_.size(); }

  // False: every client may be read without asking admit().
  bool is_contended() const { return buffers_.is_full() || !reads_.empty(); }
  // Returns true if the client may be read until it holds `wanted` bytes. Otherwise resume() calls `read` at its turn.
  bool admit(uint64_t client, uint64_t wanted, int64_t now_ms, std::move_only_function<void()> read);
  // The client's request is complete, or cannot go on now.
  void end_turn(uint64_t client) {
    if (client == finisher_) finisher_ = 0;
  }
  // Also ends its wait.
  void remove(uint64_t client);

  // When resume() is due, unless another worker frees memory first; INT64_MAX: nobody waits.
  int64_t next_turn_ms() const;
  void resume(int64_t now_ms);
  // As in ClientBuffers.
  void tick(uint64_t crowded_bytes);

 private:
  ShareState state_for_turns() const;
  bool may_finish() const;
  void read(uint64_t client);
  void stop_waiting(uint64_t client);

  ClientBuffers buffers_;
  ShareTurns<uint64_t> turns_;
  absl::flat_hash_map<uint64_t, std::move_only_function<void()>> reads_;  // of the waiting clients
  uint64_t worker_part_ = UINT64_MAX;
  uint64_t finisher_ = 0;
  unsigned finisher_ticks_ = 0;
};

}  // namespace capstan
