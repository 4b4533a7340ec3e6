// Loads rows through the read pool, so that the worker does not wait for the disk. Requests that come while others are
// being read share the next job, which reads all their rows in parallel.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <deque>
#include <functional>
#include <memory>

#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class RowFetcher {
 public:
  // Of one job. Its view must be short, and the rows take memory outside the cache.
  static constexpr size_t kBatchRows = 512;
  static constexpr uint64_t kLeastMaxBytes = 32 << 20;

  explicit RowFetcher(RowCache& rows) : rows_(rows) {}

  // Until then, it reads rows on this thread. The pool must be drained before the keyspace closes.
  void attach(ReadPool& pool, Completions& completions) {
    pool_ = &pool;
    completions_ = &completions;
  }
  // What the large requests of all keyspaces have read so far. It is not in a cache yet. Any thread.
  static uint64_t bytes_in_flight();
  // Those rows take at most about so much memory together, but may always take kLeastMaxBytes.
  void set_max_bytes(uint64_t bytes) { max_bytes_ = std::max(bytes, kLeastMaxBytes); }
  // Calls `ready` on the worker when the rows are in memory, perhaps before it returns. A damaged row is left for the
  // next lookup to report. Rows that exceed the limit together only reach the page cache.
  void fetch(WantedRows wanted, std::function<void()> ready);
  // Whether a fetch that begins with this entry of a table (WantedRow::table) is under way.
  bool is_fetching(const WantedRow& entry) const { return entry.table && first_entries_.contains(entry.key); }
  // During `ready`: the rows were left in the page cache mostly for their own size, so another fetch would not help.
  bool has_given_up() const { return has_given_up_; }
  // Blocks this thread instead, and runs no read-ahead job.
  void fetch_now(WantedRows wanted);
  // For rows that nobody waits for yet. They have a queue of their own, and are dropped if that is long.
  void prefetch(WantedRows wanted);

 private:
  struct Request;
  struct Batch;
  struct Queue {
    size_t free_jobs;
    std::deque<std::shared_ptr<Request>> requests = {};
    size_t max_rows = kBatchRows;  // of a job; fewer after large rows
  };

  void start_jobs(Queue& queue);
  std::shared_ptr<Batch> take_batch(Queue& queue);
  static void put_back_unread(Batch& batch, Queue& queue);
  WantedRows take_payloads(Request& request);
  void finish(const Batch& batch);

  RowCache& rows_;
  uint64_t max_bytes_ = kLeastMaxBytes;
  bool has_given_up_ = false;
  ReadPool* pool_ = nullptr;
  Completions* completions_ = nullptr;
  absl::flat_hash_map<std::string, size_t> first_entries_;  // with the number of their requests
  Queue awaited_{4};
  Queue prefetched_{1};
  Queue walks_{4};
  Queue background_walks_{2};
};

// A fetch for work that looks again in each loop iteration. The end of the fetch causes one.
class PolledFetch {
 public:
  bool is_running() const { return running_ && *running_; }
  void start(RowFetcher& fetcher, WantedRows wanted);
  // Call it before each step of the work. It fetches what `plan` returns, and is true until that has arrived.
  bool must_wait(RowFetcher& fetcher, absl::FunctionRef<WantedRows()> plan);

 private:
  std::shared_ptr<bool> running_;  // shared with the callback, which may outlive this object
};

}  // namespace capstan::lmdb_store
