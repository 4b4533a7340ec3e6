// A worker's messages to and from the workers of its node, itself included. Messages keep their order per pair of
// workers, and travel in one batch per loop iteration (batch.h). Belongs to the worker, except for wake().
#pragma once

#include <atomic>
#include <concepts>
#include <deque>
#include <memory>
#include <span>
#include <vector>

#include "lmdb-store/journal/journal_format.h"
#include "server/execution/batch.h"

namespace capstan {

class Mailbox {
 public:
  // Registers itself as all[index]. Every slot must be filled before the first message is sent.
  Mailbox(unsigned index, std::span<Mailbox*> all);
  Mailbox(const Mailbox&) = delete;
  ~Mailbox();

  // Limits the emptied batches that all mailboxes of the node keep for reuse.
  void limit_spare_batches(size_t node_bytes);
  // Of those that this worker has received.
  size_t spare_bytes() const;

  // --- sending
  // The action never runs before this returns.
  void post(unsigned worker, Action action);
  // The next batch for another worker.
  Batch& outgoing(unsigned worker);
  // Sends the batches. Replies must not leave before their writes are durable, so with `needs_sync` these batches and
  // all later ones are held until release(written).
  void send(lmdb_store::Position written, bool needs_sync);
  void release(lmdb_store::Position synced);
  // True if run_posted(), send() or release() must be called again without waiting for an event.
  bool has_work() const;

  // --- receiving
  // Passes the other workers' batches to `take`.
  void receive(std::invocable<Batch&> auto take) {
    for (const auto& queue : queues_from_) {
      while (std::unique_ptr<Batch> batch = queue->pop()) {
        take(*batch);
        queue->give_back(std::move(batch), max_spare_bytes_);
      }
    }
  }
  // Runs the actions that this worker has posted to itself so far.
  void run_posted();

  // --- sleeping
  // Returns false if a batch is waiting. Otherwise the next batch calls wake(), unless end_sleep() comes first.
  bool begin_sleep();
  void end_sleep() { asleep_.store(false, std::memory_order_relaxed); }
  int wake_descriptor() const { return wake_descriptor_; }
  // Any thread. Nobody reads wake_descriptor(), which saves a system call, so it has to be watched edge-triggered.
  void wake();

 private:
  struct HeldBatch {
    lmdb_store::Position position;
    unsigned worker;
    std::unique_ptr<Batch> batch;
  };

  // Returns false if the receiver's queue is full; the batch then stays with the caller.
  bool push_batch(unsigned worker, std::unique_ptr<Batch>& batch);

  // Other workers use these.
  alignas(64) std::atomic<bool> asleep_{false};
  alignas(64) const int wake_descriptor_;
  std::vector<std::unique_ptr<BatchQueue>> queues_from_;  // by worker

  alignas(64) const unsigned index_;
  const std::span<Mailbox*> all_;
  std::vector<Action> posted_;                    // to itself
  std::vector<std::unique_ptr<Batch>> outgoing_;  // by worker
  std::deque<HeldBatch> held_batches_;
  size_t max_spare_bytes_ = BatchQueue::kMaxSpareBytes;  // of each queue
  bool release_stalled_ = false;                         // by a full queue
};

}  // namespace capstan
