// Asks the kernel for pages of a data file before LMDB touches them, which would read them one at a time. It finds
// their numbers in the branch pages. It only warms the page cache, so it ignores damage. Each transaction has one.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

class PageLoader {
 public:
  PageLoader(int descriptor, std::string_view map, size_t page_bytes)
      : descriptor_(descriptor), map_(map), page_bytes_(page_bytes) {}

  // Reads the paths to the keys in parallel, and the values of the first entries that begin with them.
  // table_record: the table's value in LMDB's main database.
  void load_keys(std::string_view table_record, std::span<const std::string> keys);
  // Whether the page cache has what a look-up of the key reads. It does not wait.
  bool is_key_cached(std::string_view table_record, std::string_view key) const;
  // Reads a part of the file.
  void load_bytes(uint64_t offset, uint64_t bytes);
  // See ReadView::load_in_order().
  bool load_in_order(std::string_view table_record, std::string_view key, uint64_t bytes);
  // Requests a part of the map, without waiting. Ignores other memory.
  void request_mapped(std::string_view bytes);

  // --- a walk in key order; these do not wait
  // The walk is at this node of a page. Requests the following children of a branch, or large values of a leaf. The
  // longer the walk has been, the further this reads ahead.
  void walk_to(std::string_view page, size_t index);
  // The same for the key's leaf and its parent.
  void walk_to_key(std::string_view table_record, std::string_view key);
  void restart_walk() { steps_ = 0; }

  // See LmdbEnvironment.
  PageSample sample_pages(std::string_view table_record) const;
  // See ReadView::disk_cost().
  uint64_t cost() const;

 private:
  struct Run {
    uint64_t first;
    uint64_t pages;  // 0: none
  };
  struct WalkPosition {
    uint64_t page = 0;
    size_t index = 0;
    size_t requested_end = 0;  // an index
  };

  std::string_view mapped_page(uint64_t number) const;
  Run run_below(std::string_view page, size_t index) const;
  std::array<Run, 2> values_near(std::string_view leaf, std::string_view key) const;
  std::pair<std::string_view, size_t> parent_of_leaf(uint64_t root, std::string_view key) const;
  bool is_cached(Run run) const;
  bool is_path_cached(uint64_t root, std::string_view key) const;
  void load_paths(uint64_t root, std::span<const std::string> keys);
  void request(std::span<Run> runs);
  void request_bytes(uint64_t offset, uint64_t bytes);
  // Both return how many of the bytes were not in the page cache. nullopt: the kernel does not tell.
  std::optional<uint64_t> uncached_bytes(uint64_t offset, uint64_t bytes) const;
  uint64_t request_piece(uint64_t offset, uint64_t bytes) const;

  const int descriptor_;
  const std::string_view map_;
  const size_t page_bytes_;
  WalkPosition in_branch_;
  WalkPosition in_leaf_;
  size_t steps_ = 0;  // pages and large values that the walk has visited
  uint64_t requests_ = 0;
  uint64_t requested_bytes_ = 0;
};

}  // namespace capstan::lmdb_store
