// Loads rows through the read pool, so that the worker does not wait for the disk.
#pragma once

#include <functional>
#include <vector>

#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/keyspace/flusher.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class RowFetcher {
 public:
  RowFetcher(RowCache& rows, const Flusher& flusher) : rows_(rows), flusher_(flusher) {}

  // Calls `ready` on the worker when the rows are in memory, perhaps before it returns. A damaged row is left for the
  // next lookup to report. The pool must be drained before the keyspace closes.
  void fetch(std::vector<WantedRow> wanted, ReadPool& pool, Completions& completions, std::function<void()> ready);

 private:
  struct Request;

  void complete(Request& request, bool was_read);

  RowCache& rows_;
  const Flusher& flusher_;
};

}  // namespace capstan::lmdb_store
