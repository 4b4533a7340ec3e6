// Counts one kind of large buffers of a worker's clients, and makes senders take turns while these fill their share
// (docs/clients.md, "Taking turns"). A slow client's buffer does not count, so that it holds up nobody; ClientEviction
// bounds those. Unfinished requests may fill the share, so one client at a time may finish its request beyond it.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/any_invocable.h>

#include <atomic>
#include <deque>

#include "server/execution/memory_share.h"

namespace capstan {

class ClientBuffers {
 public:
  // A client may always have this many bytes of requests.
  static constexpr size_t kFreeBytes = 16 << 10;

  // A client is slow if it transfers less than `step_bytes` within three ticks. `node_sum` adds up all workers.
  void configure(MemoryShare share, size_t step_bytes, std::atomic<uint64_t>* node_sum = nullptr) {
    share_ = share;
    step_bytes_ = step_bytes;
    node_sum_ = node_sum;
  }
  // Including those of slow clients.
  uint64_t buffered_bytes() const;
  bool is_full() const { return counted_ >= share_.bytes; }

  // `buffered` is freed by the client's progress, and `submitted` by the server's.
  void set(uint64_t client, size_t buffered, size_t submitted = 0);
  void note_transfer(uint64_t client, size_t bytes);
  // Call it ten times a second.
  void tick();

  // --- for requests
  bool may_read(uint64_t client) const { return !is_full() || client == finisher_; }
  // resume() calls `read` when it is the client's turn.
  void wait(uint64_t client, absl::AnyInvocable<void()> read);
  void stop_waiting(uint64_t client);
  void end_turn(uint64_t client) { finisher_ = client == finisher_ ? 0 : finisher_; }
  bool has_resumable(int64_t now_ms) const {
    return !line_.empty() &&
           (!is_full() || (finisher_ == 0 && share_.admits(counted_ - waiting_, now_ms - last_turn_ms_)));
  }
  void resume(int64_t now_ms);

 private:
  static constexpr unsigned kSlowTicks = 3;

  struct Use {
    size_t buffered = 0;
    size_t submitted = 0;
    size_t transferred = 0;  // since idle_ticks was reset
    unsigned idle_ticks = 0;
    uint64_t counted = 0;  // its parts of the sums below
    uint64_t waiting = 0;
    absl::AnyInvocable<void()> read;
  };

  void recount(Use& use);

  MemoryShare share_;
  size_t step_bytes_ = 0;
  std::atomic<uint64_t>* node_sum_ = nullptr;
  absl::flat_hash_map<uint64_t, Use> uses_;
  uint64_t counted_ = 0;
  uint64_t waiting_ = 0;  // the part of it that only a turn can free
  std::deque<uint64_t> line_;
  uint64_t finisher_ = 0;
  unsigned finisher_ticks_ = 0;
  int64_t last_turn_ms_ = 0;
};

}  // namespace capstan
