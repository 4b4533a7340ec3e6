#include "lmdb-store/keyspace/row_fetcher.h"

#include <algorithm>
#include <atomic>
#include <optional>
#include <string>
#include <utility>

#include "base/check.h"

namespace capstan::lmdb_store {

namespace {

// The rows of the large requests of all keyspaces that are still being read.
std::atomic<uint64_t> bytes_of_large_requests{0};

}  // namespace

// A request may take several jobs. Its rows enter the cache together, so that none is evicted before the last arrives.
struct RowFetcher::Request {
  Request(WantedRows rows, std::function<void()> callback, uint64_t limit)
      : wanted(std::move(rows)), ready(std::move(callback)), max_bytes(limit) {}
  ~Request() { bytes_of_large_requests -= shared_bytes; }

  WantedRows wanted;
  std::function<void()> ready;
  uint64_t max_bytes;
  std::vector<std::optional<std::string>> payloads = decltype(payloads)(wanted.size());
  uint64_t store_version = 0;
  size_t taken = 0;                       // rows that were given to jobs
  size_t jobs = 0;                        // that have not ended
  std::atomic<uint64_t> bytes{0};         // of the payloads
  std::atomic<uint64_t> shared_bytes{0};  // its part of bytes_of_large_requests
  std::atomic<bool> is_too_large{false};

  // Large requests share the limit. The one that crosses it gives up, so that the others can finish.
  void count(uint64_t row_bytes) {
    constexpr uint64_t kSmallBytes = 1 << 20;
    if ((bytes += row_bytes) <= kSmallBytes) return;
    shared_bytes += row_bytes;
    if ((bytes_of_large_requests += row_bytes) <= max_bytes - kSmallBytes) return;
    is_too_large = true;
    bytes_of_large_requests -= shared_bytes.exchange(0);
  }
};

struct RowFetcher::Batch {
  std::vector<std::shared_ptr<Request>> requests;
  std::vector<const WantedRow*> rows;
  std::vector<std::optional<std::string>*> payloads;  // one for each row
  std::vector<size_t> ends;                           // of each request in `rows`
  size_t read_requests = SIZE_MAX;                    // if it has stopped early

  // Runs on a thread of the pool. Most commands on a large collection need its root pages too.
  void read(ReadView& view, const RowKeys& row_keys) {
    constexpr size_t kMaxBytes = 512 << 10;
    prefetch_wanted(view, row_keys, rows);
    std::vector<std::string> roots;
    for (size_t i = 0, bytes = 0; i < rows.size(); bytes += *payloads[i] ? (*payloads[i])->size() : 0, ++i) {
      if (bytes > kMaxBytes && std::ranges::binary_search(ends, i)) {
        read_requests = static_cast<size_t>(std::ranges::upper_bound(ends, i) - ends.begin());
        break;
      }
      Request& request = *requests[static_cast<size_t>(std::ranges::upper_bound(ends, i) - ends.begin())];
      if (request.is_too_large) continue;
      const WantedRow& row = *rows[i];
      if (row.read_ahead) {
        row.read_ahead(view);
      } else if (row.table) {
        view.get(*row.table, row.key);
        payloads[i]->emplace();
      } else if (row.element) {
        request.count(payloads[i]->emplace(view.get(Table::kElements, row.key).value_or(std::string_view())).size());
      } else {
        const uint64_t sort = SortKeyRange::of_key(row.database, row.key).first;
        const std::string& payload = payloads[i]->emplace(read_payload(view, row_keys, sort, row.key));
        request.count(payload.size());
        CollectionForm form;
        if (!is_collection(payload) || !parse_collection_form(payload, form) || !form.large) continue;
        roots.push_back(page_row_key(form.generation, form.by_id.page));
        if (form.ordered_by_score()) roots.push_back(page_row_key(form.generation, form.by_score.page));
      }
    }
    view.prefetch(Table::kElements, roots);
  }
};

uint64_t RowFetcher::bytes_in_flight() { return bytes_of_large_requests; }

void RowFetcher::fetch(WantedRows wanted, std::function<void()> ready) {
  if (wanted.empty()) return ready();
  if (wanted.front().table) {
    ++first_entries_[wanted.front().key];
    ready = [this, key = wanted.front().key, callback = std::move(ready)] {
      if (const auto found = first_entries_.find(key); --found->second == 0) first_entries_.erase(found);
      callback();
    };
  }
  Queue& walks = wanted.front().is_background ? background_walks_ : walks_;
  Queue& queue = wanted.back().read_ahead ? walks : awaited_;
  queue.requests.push_back(std::make_shared<Request>(std::move(wanted), std::move(ready), max_bytes_));
  start_jobs(queue);
}

void RowFetcher::fetch_now(WantedRows wanted) try {
  const uint64_t end_bytes = rows_.memory_bytes() + max_bytes_;
  while (wanted.size() > kBatchRows) {
    WantedRows batch(std::make_move_iterator(wanted.end() - kBatchRows), std::make_move_iterator(wanted.end()));
    wanted.resize(wanted.size() - kBatchRows);
    rows_.read_now(batch);
    if (rows_.memory_bytes() > end_bytes) return;
  }
  rows_.read_now(wanted);
} catch (const DamagedData&) {
  // A damaged store is read on the worker, so the next lookup will meet the damage itself.
}

void RowFetcher::prefetch(WantedRows wanted) {
  if (wanted.empty() || prefetched_.requests.size() >= 32 * kBatchRows) return;
  prefetched_.requests.push_back(std::make_shared<Request>(std::move(wanted), nullptr, max_bytes_));
  start_jobs(prefetched_);
}

// Leaves out the rows that have reached memory meanwhile. Each walk gets a job of its own.
std::shared_ptr<RowFetcher::Batch> RowFetcher::take_batch(Queue& queue) {
  auto batch = std::make_shared<Batch>();
  do {
    Request& request = *batch->requests.emplace_back(queue.requests.front());
    if (request.taken == 0) request.store_version = rows_.store_version();
    ++request.jobs;
    for (; request.taken < request.wanted.size() && batch->rows.size() < kBatchRows; ++request.taken) {
      const WantedRow& row = request.wanted[request.taken];
      if (!row.read_ahead && !rows_.lacks(row)) continue;
      batch->rows.push_back(&row);
      batch->payloads.push_back(&request.payloads[request.taken]);
    }
    batch->ends.push_back(batch->rows.size());
    if (request.taken == request.wanted.size()) queue.requests.pop_front();
  } while (!queue.requests.empty() && batch->rows.size() < queue.max_rows && &queue != &walks_ &&
           &queue != &background_walks_);
  return batch;
}

void RowFetcher::start_jobs(Queue& queue) {
  while (queue.free_jobs > 0 && !queue.requests.empty()) {
    const std::shared_ptr<Batch> batch = take_batch(queue);
    const auto job = [batch, row_keys = &rows_.row_keys()](ReadView& view) { batch->read(view, *row_keys); };
    const auto done = [this, batch, &queue](const Result<>& read) {
      CHECK(read.ok() || read.error().code == ErrorCode::kCorrupt, read.error().message);
      ++queue.free_jobs;
      put_back_unread(*batch, queue);
      finish(*batch);
      start_jobs(queue);
    };
    const auto priority = &queue == &background_walks_ ? ReadPool::Priority::kBackground : ReadPool::Priority::kClients;
    if (pool_ != nullptr && !batch->rows.empty() && pool_->submit(rows_.store(), job, *completions_, done, priority)) {
      --queue.free_jobs;
    } else {
      finish(*batch);
    }
  }
}

// A request that other jobs share stays in the batch. finish() reads its missing rows from the page cache.
void RowFetcher::put_back_unread(Batch& batch, Queue& queue) {
  const bool is_complete = batch.read_requests >= batch.requests.size();
  queue.max_rows = is_complete ? std::min(2 * queue.max_rows, kBatchRows) : batch.ends[batch.read_requests - 1];
  for (size_t i = batch.requests.size(); i-- > 0 && i >= batch.read_requests;) {
    Request& request = *batch.requests[i];
    if (request.jobs > 1 || request.taken < request.wanted.size()) continue;
    request.jobs = request.taken = 0;
    request.bytes = 0;
    bytes_of_large_requests -= request.shared_bytes.exchange(0);
    std::ranges::fill(request.payloads, std::nullopt);
    queue.requests.push_front(std::move(batch.requests[i]));
    batch.requests.erase(batch.requests.begin() + static_cast<ptrdiff_t>(i));
  }
}

// Returns the rows that this thread still has to read. After a flush, a newer row may have been written and evicted.
// Asking the pool again might never end, and the pages are cached now.
WantedRows RowFetcher::take_payloads(Request& request) {
  WantedRows unread;
  for (size_t i = 0; i < request.wanted.size(); ++i) {
    WantedRow& row = request.wanted[i];
    const std::optional<std::string> payload = std::exchange(request.payloads[i], {});
    if (!payload || (!row.table && request.store_version != rows_.store_version())) {
      unread.push_back(std::move(row));
    } else if (!row.table) {
      rows_.add_fetched(row, *payload);
    }
  }
  request.wanted.clear();
  return unread;
}

void RowFetcher::finish(const Batch& batch) {
  for (const std::shared_ptr<Request>& request : batch.requests) {
    if (--request->jobs != 0 || request->taken < request->wanted.size()) continue;
    if (request->is_too_large) request->wanted.clear();
    fetch_now(take_payloads(*request));
    has_given_up_ = request->is_too_large && request->bytes > request->max_bytes / 2;
    if (const auto ready = std::exchange(request->ready, nullptr)) ready();
    has_given_up_ = false;
  }
}

void PolledFetch::start(RowFetcher& fetcher, WantedRows wanted) {
  running_ = wanted.empty() ? nullptr : std::make_shared<bool>(true);
  if (running_) fetcher.fetch(std::move(wanted), [running = running_] { *running = false; });
}

bool PolledFetch::must_wait(RowFetcher& fetcher, absl::FunctionRef<WantedRows()> plan) {
  if (!running_) start(fetcher, plan());
  if (!is_running()) running_.reset();
  return is_running();
}

}  // namespace capstan::lmdb_store
