// One table of a MemoryStore. Its entries lie in leaves that split and merge as LMDB's do, so that a simulated file
// grows like a real one. A copy of a table shares the leaves until it changes them.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

class MemoryTable {
  using Entries = std::map<std::string, std::string, std::less<>>;
  struct Leaf {
    Entries entries;  // never empty
    uint64_t bytes = 0;
  };
  // By the lowest key that may go into the leaf. The first leaf also takes all lower keys.
  using Leaves = std::map<std::string, std::shared_ptr<Leaf>, std::less<>>;

 public:
  static constexpr unsigned kPageBytes = 4096;

  // Valid until the table changes.
  struct Position {
    Leaves::const_iterator leaf;
    Entries::const_iterator entry;
  };

  // These return nullopt at the table's ends.
  std::optional<Position> seek(std::string_view key) const;
  std::optional<Position> last() const;
  std::optional<Position> next(Position position) const;
  std::optional<Position> previous(Position position) const;
  std::optional<std::string_view> get(std::string_view key) const;

  // Returns the value's bytes, which the caller fills in.
  char* put(std::string_view key, size_t value_bytes);
  void erase(std::string_view key);

  TableStatistics statistics() const;
  // The unused bytes in its leaves.
  uint64_t spare_bytes() const { return leaves_.size() * kPageBytes - leaf_bytes_; }
  // Counts the shared pages that this table and its originals have replaced or dropped.
  uint64_t replaced_pages() const { return replaced_pages_; }

 private:
  Leaves::const_iterator find_leaf(std::string_view key) const;
  Leaf& own(Leaves::const_iterator leaf);
  void remove_entry(Leaf& leaf, std::string_view key);
  void split(Leaf& leaf, bool is_append);
  void merge_with_neighbour(Leaves::const_iterator leaf);

  Leaves leaves_;
  uint64_t entries_ = 0;
  uint64_t leaf_bytes_ = 0;
  uint64_t overflow_pages_ = 0;
  uint64_t replaced_pages_ = 0;
};

}  // namespace capstan::lmdb_store
