// The element rows of long strings: chunks of kChunkBytes, found by the generation in the key row. Wherever a function
// takes a `bucket`, it is the dirty bucket of the string's key, so that both are flushed together.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/string_form.h"

namespace capstan::lmdb_store {

// [generation, big-endian][chunk number, big-endian]: the key of a chunk's row in the table of element rows.
std::string chunk_row_key(uint64_t generation, uint32_t chunk);

class StringChunks {
 public:
  StringChunks(RowCache& rows, const LogDictionary& logs) : rows_(rows), logs_(logs) {}

  const LogDictionary& logs() const { return logs_; }

  // Appends up to `size` bytes from `offset` to `out`. Returns false if chunks have to be fetched first, and adds them
  // to `missing`.
  bool read(const StringForm& form, uint64_t offset, uint64_t size, std::string& out, std::vector<WantedRow>& missing);
  // Adds the chunks in [first, end) that have to be fetched to `missing`.
  void find_missing(uint64_t generation, uint32_t first, uint32_t end, std::vector<WantedRow>& missing);
  // A chunk's bytes, read on this thread. Throws DamagedData if it has fewer than `min_bytes`.
  std::string_view load(uint64_t generation, uint32_t index, uint64_t min_bytes);

  // Writes the chunks of a new generation.
  void write(uint64_t generation, std::string_view value, size_t bucket);
  // Overwrites bytes from `offset`, after padding a shorter value with zeros. Updates form.size.
  void splice(StringForm& form, uint64_t offset, std::string_view bytes, size_t bucket);
  // Replaces one row. Returns true if it was absent.
  bool replace(uint64_t generation, uint32_t index, std::string_view bytes, size_t bucket);
  // Drops the chunks of a value that is being replaced. The flush of its key row erases them from LMDB.
  void drop(const TableRow& key_row);
  // Removes the key's chunks from memory, when its database is cleared.
  void forget(const TableRow& key_row);

 private:
  std::vector<TableRow*> cached(const TableRow& key_row) const;
  [[noreturn]] void fail_missing() const;

  RowCache& rows_;
  const LogDictionary& logs_;
};

}  // namespace capstan::lmdb_store
