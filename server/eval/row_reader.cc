#include "server/eval/row_reader.h"

#include <utility>

namespace capstan {

void RowReader::request(const KeyRef& key) { missing_.push_back({false, key.database, std::string(key.name)}); }

bool RowReader::decode(const lmdb_store::TableRow& row, KeyState& out) {
  while (!keyspace_.reader().decode(row, out, missing_)) {
    if (!at_once_) return false;
    keyspace_.rows().read_now(missing_);
  }
  return true;
}

bool RowReader::read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  while (!keyspace_.chunks().read(form, offset, size, out, missing_)) {
    if (!at_once_) return false;
    out.clear();
    keyspace_.rows().read_now(missing_);
  }
  return true;
}

bool RowReader::request_all(lmdb_store::WantedRows wanted) {
  for (lmdb_store::WantedRow& row : wanted) missing_.push_back(std::move(row));
  return !wanted.empty();
}

}  // namespace capstan
