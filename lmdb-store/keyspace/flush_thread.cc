#include "lmdb-store/keyspace/flush_thread.h"

#include <utility>

namespace capstan::lmdb_store {

FlushThread::FlushThread() : thread_([this] { run(); }) {}

FlushThread::~FlushThread() {
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void FlushThread::submit(std::move_only_function<void()> work, Completions& completions, std::function<void()> done) {
  completions.jobs_.fetch_add(1, std::memory_order_relaxed);
  {
    std::lock_guard lock(mutex_);
    waiting_.push_back({std::move(work), &completions, std::move(done)});
  }
  changed_.notify_one();
}

bool FlushThread::run_next() {
  std::unique_lock lock(mutex_);
  if (waiting_.empty()) return false;
  Task task = std::move(waiting_.front());
  waiting_.pop_front();
  lock.unlock();
  task.work();
  task.work = nullptr;
  task.completions->push(std::move(task.done));
  return true;
}

void FlushThread::yield() {
  if (thread_.joinable()) {
    std::this_thread::yield();
  } else {
    run_next();
  }
}

void FlushThread::run() {
  do {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
  } while (run_next());
}

}  // namespace capstan::lmdb_store
