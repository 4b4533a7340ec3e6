// Reads the pages of an LMDB 0.9 data file without LMDB, which trusts every page and cannot step over a damaged one.
// Pages are read with pread(), so a bad sector is an error and a walk adds nothing to the process's resident memory.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/backend/lmdb_environment.h"

namespace capstan::lmdb_store {

struct LmdbFile {
  int descriptor = -1;
  size_t page_bytes = 0;
  bool checksums = false;

  uint64_t size() const;
};

// Whether the two header pages are of consecutive transactions. If not, LMDB may take the older one for the newer.
bool headers_are_consecutive(const LmdbFile& file);
// Whether a leaf's index accounts for all bytes in use. If not, entries may have dropped out of it.
bool leaf_is_complete(std::string_view page);

// One walk over a table, as WalkableView::walk() describes it. A read transaction must keep the pages from reuse.
class TableWalk {
 public:
  TableWalk(const LmdbFile& file, Table table, std::string_view from, const TableVisitor& visitor)
      : file_(file), file_bytes_(file.size()), table_(table), from_(from), visitor_(visitor) {}

  // record: the table's value in LMDB's main database.
  bool run(std::string_view record);

 private:
  bool read(uint64_t page_number, uint64_t bytes, std::string& out) const;
  void visit_page(uint64_t number);
  void visit_branch(std::string_view page);
  void visit_entry(std::string_view page, size_t index);

  const LmdbFile file_;
  const uint64_t file_bytes_;
  const Table table_;
  const std::string from_;
  const TableVisitor& visitor_;
  std::vector<uint64_t> path_;  // page numbers, from the root down
  std::string last_key_;
  std::string separator_;  // the next key must not be below it
  std::string overflow_;
  bool stopped_ = false;
};

}  // namespace capstan::lmdb_store
