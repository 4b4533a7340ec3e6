#include "lmdb-store/keyspace/row_fetcher.h"

#include <memory>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"

namespace capstan::lmdb_store {

struct RowFetcher::Request {
  std::vector<WantedRow> wanted;
  std::function<void()> ready;
  uint64_t store_version = 0;
  std::vector<std::string> payloads;  // one for each wanted row

  // Runs on a thread of the pool.
  void read(ReadView& view, const RowKeys& row_keys) {
    for (const WantedRow& row : wanted) {
      std::string_view payload;
      if (row.read_ahead) {
        row.read_ahead(view);
      } else if (row.element) {
        payload = view.get(Table::kElements, row.key).value_or(std::string_view());
      } else {
        payload = read_payload(view, row_keys, sort_key(row.database, slot_of(row.key), hash64(row.key)), row.key);
      }
      payloads.emplace_back(payload);
    }
  }
};

void RowFetcher::fetch(std::vector<WantedRow> wanted, ReadPool& pool, Completions& completions,
                       std::function<void()> ready) {
  const auto request = std::make_shared<Request>();
  request->wanted = std::move(wanted);
  request->ready = std::move(ready);
  request->store_version = flusher_.store_version();
  const auto job = [request, row_keys = &rows_.row_keys()](ReadView& view) { request->read(view, *row_keys); };
  auto done = [this, request](const Result<>& read) {
    CHECK(read.ok() || read.error().code == ErrorCode::kCorrupt, read.error().message);
    complete(*request, read.ok());
  };
  // If the pool's queue is full, a short wait here is better than an unbounded queue.
  if (!pool.submit(rows_.store(), job, completions, done)) complete(*request, false);
}

void RowFetcher::complete(Request& request, bool was_read) {
  // After a flush, a newer row may have been written and evicted. Asking the pool again might never end.
  if (was_read && request.store_version == flusher_.store_version()) {
    for (size_t i = 0; i < request.wanted.size(); ++i) {
      if (!request.wanted[i].read_ahead) rows_.add_fetched(request.wanted[i], request.payloads[i]);
    }
  } else {
    try {
      rows_.read_now(request.wanted);
    } catch (const DamagedData&) {
      // A damaged store is read on the worker, so the command will meet the damage itself.
    }
  }
  request.ready();
}

}  // namespace capstan::lmdb_store
