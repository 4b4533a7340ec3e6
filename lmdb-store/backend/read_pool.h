// Reads that may have to wait for the disk, off the workers' threads. A job runs on a thread of the pool, within a view
// of its own; its `done` runs later on the worker, from drain() of the worker's queue.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "base/result.h"
#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

// One per worker: what the pool has finished for it. Outlives the pool's jobs for it (CHECK).
class Completions {
 public:
  // `wake` makes the worker call drain() soon; it runs on the pool's threads, once per batch: when something is there
  // for the first time since the last drain().
  explicit Completions(std::function<void()> wake) : wake_(std::move(wake)) {}
  Completions(const Completions&) = delete;
  ~Completions() { CHECK(jobs_ == 0, "jobs outlive the worker they work for"); }

  // Runs the callbacks of all jobs that have ended, in the order of their ends; returns how many. The worker's thread;
  // callbacks may submit again.
  size_t drain();
  // Forgets the callbacks of all jobs, when there is nothing left that they could tell. After the pools have ended.
  void discard();
  // Makes the worker run a loop iteration soon. Any thread.
  void wake() const { wake_(); }
  // Jobs that were submitted and whose callbacks have not begun.
  size_t outstanding() const { return jobs_.load(std::memory_order_acquire); }

 private:
  friend class ReadPool;
  friend class FlushThread;
  using Callback = std::move_only_function<void()>;

  void push(Callback callback);

  const std::function<void()> wake_;
  std::atomic<size_t> jobs_{0};
  std::mutex mutex_;
  std::vector<Callback> ended_;     // guarded by mutex_
  std::vector<Callback> draining_;  // drain()'s, kept for its capacity
};

// For the simulator, which decides when background work happens.
struct WithoutThreads {};

class ReadPool {
 public:
  static constexpr unsigned kDefaultThreads = 4;
  static constexpr size_t kDefaultCapacity = 1024;
  using Job = std::move_only_function<void(ReadView&)>;
  // Without an error the job ran; with one (the store's, from read()) it did not. kCorrupt: it met damage.
  using Done = std::move_only_function<void(Result<>)>;

  // Background jobs take turns on one further thread, at the pace of background work (disk_pacer.h).
  enum class Priority : bool { kClients, kBackground };

  // At most `capacity` jobs wait.
  explicit ReadPool(DiskPacer& pacer, unsigned threads = kDefaultThreads, size_t capacity = kDefaultCapacity);
  // A job runs when the owner calls run_next().
  explicit ReadPool(WithoutThreads) : capacity_(kDefaultCapacity) {}
  ReadPool(const ReadPool&) = delete;
  // Runs the jobs that wait, then ends the threads. The workers drain() or discard() their queues afterwards.
  ~ReadPool();

  // False if too many jobs wait; nothing is kept then. Any thread. The store outlives the job.
  [[nodiscard]] bool submit(Store& store, Job job, Completions& completions, Done done,
                            Priority priority = Priority::kClients);
  // Runs the oldest waiting job on this thread. Returns false if there is none.
  bool run_next();

 private:
  struct Task {
    Store* store;
    Job job;
    Completions* completions;
    Done done;
  };

  struct Queue {
    std::condition_variable changed;
    std::deque<Task> waiting;  // guarded by mutex_
  };

  void serve(Queue& queue, DiskPacer& pacer);
  // Both return the job's disk cost. Precondition: a job waits.
  static uint64_t run_first(Queue& queue, std::unique_lock<std::mutex> lock);
  static uint64_t run(Task task);

  const size_t capacity_;
  std::mutex mutex_;
  Queue clients_;
  Queue background_;
  std::atomic<bool> stopping_{false};  // set under mutex_
  std::vector<std::thread> threads_;
};

}  // namespace capstan::lmdb_store
