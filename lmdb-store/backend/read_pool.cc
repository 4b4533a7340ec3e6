#include "lmdb-store/backend/read_pool.h"

#include <utility>

#include "base/clock.h"
#include "lmdb-store/io/disk_pacer.h"
#include "lmdb-store/io/paced_work.h"

namespace capstan::lmdb_store {

void Completions::push(Callback callback) {
  std::lock_guard lock(mutex_);
  ended_.push_back(std::move(callback));
  // Under the lock, so that the worker does not find the queue empty and end it while it is being woken.
  if (ended_.size() == 1) wake_();
}

size_t Completions::drain() {
  CHECK(draining_.empty(), "drain() from a callback");
  {
    std::lock_guard lock(mutex_);
    draining_.swap(ended_);
  }
  const size_t count = draining_.size();
  for (Callback& callback : draining_) {
    jobs_.fetch_sub(1, std::memory_order_release);
    callback();
  }
  draining_.clear();
  return count;
}

void Completions::discard() {
  std::lock_guard lock(mutex_);
  jobs_.fetch_sub(ended_.size(), std::memory_order_release);
  ended_.clear();
}

ReadPool::ReadPool(DiskPacer& pacer, unsigned threads, size_t capacity) : capacity_(capacity) {
  CHECK(threads > 0 && capacity > 0);
  for (unsigned i = 0; i < threads; ++i) threads_.emplace_back([this, &pacer] { serve(clients_, pacer); });
  threads_.emplace_back([this, &pacer] { serve(background_, pacer); });
}

ReadPool::~ReadPool() {
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  for (Queue* const queue : {&clients_, &background_}) queue->changed.notify_all();
  for (std::thread& thread : threads_) thread.join();
}

bool ReadPool::submit(Store& store, Job job, Completions& completions, Done done, Priority priority) {
  Queue& queue = priority == Priority::kBackground && !threads_.empty() ? background_ : clients_;
  {
    std::lock_guard lock(mutex_);
    CHECK(!stopping_);
    if (queue.waiting.size() >= capacity_) return false;
    completions.jobs_.fetch_add(1, std::memory_order_relaxed);
    queue.waiting.push_back({&store, std::move(job), &completions, std::move(done)});
  }
  queue.changed.notify_one();
  return true;
}

void ReadPool::serve(Queue& queue, DiskPacer& pacer) {
  const PacedWork pace{.pacer = &pacer, .is_cancelled = [this] { return stopping_.load(); }};
  for (;;) {
    std::unique_lock lock(mutex_);
    queue.changed.wait(lock, [&] { return stopping_ || !queue.waiting.empty(); });
    if (queue.waiting.empty()) return;
    const int64_t begin_ns = monotonic_ns();
    const uint64_t cost = run_first(queue, std::move(lock));
    if (&queue == &background_) {
      pace.spend(cost);
    } else if (cost != 0) {
      const int64_t end_ns = monotonic_ns();
      pacer.note_read(cost, end_ns - begin_ns, end_ns);
    }
  }
}

bool ReadPool::run_next() {
  std::unique_lock lock(mutex_);
  if (clients_.waiting.empty()) return false;
  run_first(clients_, std::move(lock));
  return true;
}

uint64_t ReadPool::run_first(Queue& queue, std::unique_lock<std::mutex> lock) {
  Task task = std::move(queue.waiting.front());
  queue.waiting.pop_front();
  lock.unlock();
  return run(std::move(task));
}

uint64_t ReadPool::run(Task task) {
  uint64_t cost = 0;
  Result<> result;
  try {
    Result<std::unique_ptr<ReadView>> view = task.store->read();
    if (view) {
      task.job(**view);
      cost = (*view)->disk_cost();
    } else {
      result = view.error();
    }
  } catch (const DamagedData& damage) {
    result = damage.error();
  }
  // The job dies here, not on the worker; what `done` needs of it they share.
  task.job = nullptr;
  task.completions->push(
      [done = std::move(task.done), result = std::move(result)]() mutable { done(std::move(result)); });
  return cost;
}

}  // namespace capstan::lmdb_store
