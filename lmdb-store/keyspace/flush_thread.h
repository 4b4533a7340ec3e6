// The one thread of a node that writes to LMDB: flushes of all its shards, one after the other. It also
// closes the shards that are destroyed while the node runs.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>

#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/keyspace/flush.h"

namespace capstan::lmdb_store {

class FlushThread {
 public:
  FlushThread();
  // Starts no thread: a job runs when the owner calls run_next().
  explicit FlushThread(WithoutThreads) {}
  // Runs the jobs that wait, then ends.
  ~FlushThread();
  FlushThread(const FlushThread&) = delete;

  // completions.drain() calls `done` after the work has ended and is destroyed. Any thread.
  void submit(std::move_only_function<void()> work, Completions& completions, std::function<void()> done);
  // Runs the oldest waiting job on this thread. Returns false if there is none.
  bool run_next();
  // For a caller that spins until its job has ended: gives way to the thread, or runs a job if there is no thread.
  void yield();

 private:
  struct Task {
    std::move_only_function<void()> work;
    Completions* completions;
    std::function<void()> done;
  };
  void run();

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Task> waiting_;  // guarded by mutex_, as stopping_
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace capstan::lmdb_store
