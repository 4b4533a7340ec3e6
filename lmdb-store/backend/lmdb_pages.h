// Reads the pages of an LMDB 0.9 data file without LMDB, which trusts every page and cannot step over a damaged one.
// A walk uses pread(), so a bad sector is an error and it adds nothing to the process's resident memory.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/backend/page_loader.h"

namespace capstan::lmdb_store {

struct LmdbFile {
  int descriptor = -1;
  size_t page_bytes = 0;
  bool checksums = false;

  uint64_t size() const;
};

// Whether the two header pages are of consecutive transactions. If not, LMDB may take the older one for the newer.
bool headers_are_consecutive(const LmdbFile& file);

// Checks of the pages that LMDB has mapped. They may fault, so call them under a guard (fault_guard.h).
struct MappedPages {
  std::string_view map;
  size_t page_bytes = 0;

  // Returns the start of the map, given an address in one of its leaves; nullptr if that leaf's number is wrong.
  static const char* find_start(const char* in_leaf, const LmdbFile& file);
  // Whether LMDB can safely copy the leaf that holds this key. True of a batch's own pages, which are not mapped.
  bool has_valid_header(std::string_view key) const;
  bool share_leaf(std::string_view key, std::string_view other) const {
    return leaf_of(key).data() == leaf_of(other).data();
  }
  // Whether the leaves of two keys follow each other, and no entry has dropped out between them. An empty key stands
  // for an end of the table.
  // table_record: the table's value in LMDB's main database.
  bool are_adjacent(std::string_view before, std::string_view after, std::string_view table_record) const;

 private:
  // The addresses of the separators around a leaf; nullptr at an end of the table.
  struct Bounds {
    const char* low = nullptr;
    const char* high = nullptr;
  };

  std::string_view leaf_of(std::string_view key) const;
  // Returns nullopt unless a search for the key leads to its leaf.
  std::optional<Bounds> bounds_of(std::string_view key, uint64_t root) const;
};

// One walk over a table, as WalkableView::walk() describes it. A read transaction must keep the pages from reuse.
class TableWalk {
 public:
  TableWalk(const LmdbFile& file, PageLoader& loader, Table table, std::string_view from, const TableVisitor& visitor)
      : file_(file), loader_(loader), file_bytes_(file.size()), table_(table), from_(from), visitor_(visitor) {}

  // record: the table's value in LMDB's main database.
  bool run(std::string_view record);

 private:
  bool read(uint64_t page_number, uint64_t bytes, std::string& out) const;
  void visit_page(uint64_t number);
  void visit_branch(std::string_view page);
  void visit_entry(std::string_view page, size_t index);

  const LmdbFile file_;
  PageLoader& loader_;
  const uint64_t file_bytes_;
  const Table table_;
  const std::string from_;
  const TableVisitor& visitor_;
  std::vector<uint64_t> path_;  // page numbers, from the root down
  std::string last_key_;
  std::string separator_;  // the next key must not be below it
  std::string overflow_;
  std::string decompressed_;
  bool stopped_ = false;
};

}  // namespace capstan::lmdb_store
