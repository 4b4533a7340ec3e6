// Reads rows of the applied keyspace for a command. A read never returns without its data: within a ColdReadScope it
// throws ColdData rather than wait for the disk, and elsewhere it waits.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "lmdb-store/keyspace/keyspace.h"
#include "server/eval/changed_string.h"
#include "server/eval/key_ref.h"

namespace capstan {

class RowReader {
 public:
  explicit RowReader(lmdb_store::Keyspace& keyspace) : keyspace_(keyspace) {}

  // True: missing rows are read on this thread and never requested, for commands that cannot return Outcome::kFetch
  // themselves (MULTI, scripts). Within a ColdReadScope, only a cold page ends such a command.
  void read_at_once(bool yes) { at_once_ = yes; }
  bool reads_at_once() const { return at_once_; }
  // The rows to fetch after a command has returned Outcome::kFetch.
  std::vector<lmdb_store::WantedRow>& missing() { return missing_; }

  // May return kUnknown, unless `must_read` is set.
  lmdb_store::FoundRow find(const KeyRef& key, bool must_read) {
    return keyspace_.rows().find(key.database, key.name, key.hash, must_read || at_once_);
  }
  void request(const KeyRef& key);

  void decode(const lmdb_store::TableRow& row, KeyState& out);
  void read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);
  // Call it before reading these bytes, so that their missing chunks are fetched together.
  void expect_read(ChangedString& string, uint64_t offset, uint64_t size);

  // Frees a row that the caller has just read from the disk, if that is safe. It may be nullptr.
  void unload(lmdb_store::TableRow* row);

  // Whether a command should let the read pool warm the page cache before it walks a range.
  bool reads_ahead() const { return !at_once_ && !keyspace_.rows().reads_file_at_once(); }
  // Adds to missing(). Returns false if there is nothing to fetch.
  bool request_all(lmdb_store::WantedRows wanted);

 private:
  // Whether missing chunks are left to the read pool.
  bool sets_aside() const { return !at_once_ && lmdb_store::ColdReadScope::covers(keyspace_.rows().store()); }
  void read_missing();
  void append_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);
  void read_uncached(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);

  lmdb_store::Keyspace& keyspace_;
  bool at_once_ = false;
  std::vector<lmdb_store::WantedRow> missing_;
};

}  // namespace capstan
