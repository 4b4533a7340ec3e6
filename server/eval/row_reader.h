// Reads rows of the applied keyspace for a command. A row that is only on disk is either read on the calling thread, or
// noted as missing so that the read pool can fetch it before the command runs again.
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

  // True: reads missing rows instead of reporting them, for commands that cannot return Outcome::kFetch themselves
  // (MULTI, scripts). Such a read waits for the disk, except within a ColdReadScope.
  void read_at_once(bool yes) { at_once_ = yes; }
  bool reads_at_once() const { return at_once_; }
  // The rows to fetch after a command has returned Outcome::kFetch.
  std::vector<lmdb_store::WantedRow>& missing() { return missing_; }

  lmdb_store::FoundRow find(const KeyRef& key) {
    return keyspace_.rows().find(key.database, key.name, key.hash, at_once_);
  }
  void request(const KeyRef& key);

  // These three return false if they have added rows to missing().
  bool decode(const lmdb_store::TableRow& row, KeyState& out);
  bool read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);
  bool can_read(ChangedString& string, uint64_t offset, uint64_t size);

  // Frees a row that the caller has just read from the disk, if that is safe. It may be nullptr.
  void unload(lmdb_store::TableRow* row);

  // Whether a command should let the read pool warm the page cache before it walks a range.
  bool reads_ahead() const { return !at_once_ && !keyspace_.rows().reads_file_at_once(); }
  // Adds to missing(). Returns false if there is nothing to fetch.
  bool request_all(lmdb_store::WantedRows wanted);

 private:
  bool append_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);
  void read_uncached(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);

  lmdb_store::Keyspace& keyspace_;
  bool at_once_ = false;
  std::vector<lmdb_store::WantedRow> missing_;
};

}  // namespace capstan
