#include "server/client/mailbox.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace capstan {

Mailbox::Mailbox(unsigned index, std::span<Mailbox*> all)
    : wake_descriptor_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      queues_from_(all.size()),
      index_(index),
      all_(all),
      outgoing_(all.size()) {
  CHECK(wake_descriptor_ >= 0);
  for (auto& queue : queues_from_) queue = std::make_unique<BatchQueue>();
  all_[index] = this;
}

Mailbox::~Mailbox() { close(wake_descriptor_); }

// Each pair of workers has a queue in each direction.
void Mailbox::limit_spare_batches(size_t node_bytes) {
  max_spare_bytes_ = std::min(BatchQueue::kMaxSpareBytes, node_bytes / all_.size() / all_.size());
}

size_t Mailbox::spare_bytes() const {
  size_t bytes = 0;
  for (const auto& queue : queues_from_) bytes += queue->spare_bytes();
  return bytes;
}

void Mailbox::post(unsigned worker, Action action) {
  if (worker == index_) {
    posted_.push_back(std::move(action));
  } else {
    outgoing(worker).add_action(std::move(action));
  }
}

Batch& Mailbox::outgoing(unsigned worker) {
  std::unique_ptr<Batch>& batch = outgoing_[worker];
  if (!batch) batch = all_[worker]->queues_from_[index_]->fresh();
  return *batch;
}

void Mailbox::run_posted() {
  for (Action& action : std::exchange(posted_, {})) action();
}

void Mailbox::send(lmdb_store::Position written, bool needs_sync) {
  for (unsigned worker = 0; worker < outgoing_.size(); ++worker) {
    std::unique_ptr<Batch>& batch = outgoing_[worker];
    if (!batch || batch->empty()) continue;
    if (!needs_sync && held_batches_.empty()) {
      push_batch(worker, batch);
    } else {
      held_batches_.push_back({written, worker, std::move(batch)});
    }
  }
}

void Mailbox::release(lmdb_store::Position synced) {
  while (!held_batches_.empty() && held_batches_.front().position <= synced) {
    HeldBatch& held = held_batches_.front();
    release_stalled_ = !push_batch(held.worker, held.batch);
    if (release_stalled_) return;
    held_batches_.pop_front();
  }
}

bool Mailbox::push_batch(unsigned worker, std::unique_ptr<Batch>& batch) {
  Mailbox& receiver = *all_[worker];
  if (!receiver.queues_from_[index_]->push(batch)) return false;
  if (receiver.asleep_.load(std::memory_order_seq_cst) && receiver.asleep_.exchange(false)) receiver.wake();
  return true;
}

bool Mailbox::has_work() const {
  return release_stalled_ || !posted_.empty() ||
         std::any_of(outgoing_.begin(), outgoing_.end(), [](const auto& batch) { return batch && !batch->empty(); });
}

bool Mailbox::begin_sleep() {
  // Sequentially consistent with the other side's push and look at asleep_ (push_batch): either it sees that this
  // worker sleeps, or this worker sees its batch.
  asleep_.store(true, std::memory_order_seq_cst);
  return std::all_of(queues_from_.begin(), queues_from_.end(), [](const auto& queue) { return queue->empty(); });
}

void Mailbox::wake() {
  const uint64_t one = 1;
  [[maybe_unused]] const ssize_t written = write(wake_descriptor_, &one, sizeof one);  // 64 bits never fill
}

}  // namespace capstan
