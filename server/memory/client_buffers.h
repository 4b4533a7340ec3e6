// Counts one kind of large buffers of a worker's clients towards a share of the node. It does no I/O. Belongs to the
// worker.
//
// A slow client's buffer does not count, so that nobody waits for it. But clients that share a link are all slow, and
// each one that is admitted makes them slower. So in a crowded node a buffer counts until its client has stalled,
// because then waiting would not free it. ClientEviction bounds those buffers.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <atomic>

#include "server/memory/share_state.h"

namespace capstan {

// The sums over the ClientBuffers of all workers. Every command reads them, so they have their own cache line.
struct alignas(64) ShareCounters {
  std::atomic<uint64_t> bytes{0};
  std::atomic<uint64_t> holders{0};
  std::atomic<uint64_t> waiting_bytes{0};  // the part of `bytes` that only a turn of its holder can free
  std::atomic<uint64_t> all_bytes{0};      // including the buffers that do not count
  std::atomic<uint64_t> slow_bytes{0};     // those that do not count, of clients that have not stalled
};

class ClientBuffers {
 public:
  // `node` outlives this object.
  explicit ClientBuffers(ShareCounters& node) : node_(node) {}

  // A client is slow if it transfers less than `step_bytes` within three ticks.
  void configure(uint64_t limit, size_t step_bytes) {
    limit_ = limit;
    step_bytes_ = step_bytes;
  }

  // `buffered` is freed by the client's progress, and `submitted` by the server's.
  void set(uint64_t client, size_t buffered, size_t submitted = 0);
  // A client that waits for a turn is not slow.
  void set_waiting(uint64_t client, bool is_waiting);
  void note_transfer(uint64_t client, size_t bytes);
  // Call it ten times a second. With more than `crowded_bytes` in this share, the node is crowded.
  void tick(uint64_t crowded_bytes);

  // --- of the node
  uint64_t limit() const { return limit_; }
  bool is_full() const { return node_.bytes.load(std::memory_order_relaxed) >= limit_; }
  // As this client sees it, which is not one of the other holders.
  ShareState state_for(uint64_t client) const;
  uint64_t waiting_bytes() const { return node_.waiting_bytes.load(std::memory_order_relaxed); }
  // Including the buffers of slow clients.
  uint64_t node_bytes() const { return node_.all_bytes.load(std::memory_order_relaxed); }
  // One client is no crowd, so its own bytes are left out.
  bool is_crowded_besides(uint64_t own_bytes) const { return node_bytes() - own_bytes > crowded_bytes_; }

  // --- of this worker
  // 0 for a client that does not count.
  uint64_t counted_bytes(uint64_t client) const;
  // What is counted, without the buffers of waiting clients.
  uint64_t active_bytes() const { return counted_ - waiting_; }
  // Including the buffers of slow clients.
  uint64_t all_bytes() const { return all_; }

 private:
  static constexpr unsigned kSlowTicks = 3;
  static constexpr unsigned kStalledTicks = 20;

  struct Use {
    size_t buffered = 0;
    size_t submitted = 0;
    size_t transferred = 0;  // since idle_ticks was reset
    unsigned idle_ticks = 0;
    unsigned silent_ticks = 0;  // since its last transfer of any size
    bool is_waiting = false;
    uint64_t counted = 0;  // its parts of the sums below
    uint64_t waiting = 0;
    uint64_t slow = 0;
  };
  using Uses = absl::flat_hash_map<uint64_t, Use>;

  bool counts(const Use& use) const;
  void recount(Use& use);
  void erase_if_unused(Uses::iterator use);

  ShareCounters& node_;
  uint64_t limit_ = UINT64_MAX;
  size_t step_bytes_ = 0;
  uint64_t crowded_bytes_ = UINT64_MAX;
  Uses uses_;
  uint64_t all_ = 0;
  uint64_t counted_ = 0;
  uint64_t waiting_ = 0;
};

}  // namespace capstan
