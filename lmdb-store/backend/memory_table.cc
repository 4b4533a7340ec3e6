#include "lmdb-store/backend/memory_table.h"

#include <iterator>
#include <utility>

namespace capstan::lmdb_store {
namespace {

constexpr uint64_t kEntryOverheadBytes = 16;

// An entry of more than half a page keeps its value in pages of its own.
uint64_t own_pages(size_t key_bytes, size_t value_bytes) {
  if (kEntryOverheadBytes + key_bytes + value_bytes <= MemoryTable::kPageBytes / 2) return 0;
  return value_bytes / MemoryTable::kPageBytes + 1;
}

uint64_t bytes_in_leaf(size_t key_bytes, size_t value_bytes) {
  return kEntryOverheadBytes + key_bytes + (own_pages(key_bytes, value_bytes) == 0 ? value_bytes : 0);
}

}  // namespace

MemoryTable::Leaves::const_iterator MemoryTable::find_leaf(std::string_view key) const {
  const auto after = leaves_.upper_bound(key);
  return after == leaves_.begin() ? after : std::prev(after);
}

std::optional<MemoryTable::Position> MemoryTable::seek(std::string_view key) const {
  if (leaves_.empty()) return std::nullopt;
  const auto leaf = find_leaf(key);
  const auto entry = leaf->second->entries.lower_bound(key);
  if (entry != leaf->second->entries.end()) return Position{leaf, entry};
  return next({leaf, std::prev(entry)});
}

std::optional<MemoryTable::Position> MemoryTable::last() const {
  if (leaves_.empty()) return std::nullopt;
  const auto leaf = std::prev(leaves_.end());
  return Position{leaf, std::prev(leaf->second->entries.end())};
}

std::optional<MemoryTable::Position> MemoryTable::next(Position position) const {
  if (++position.entry != position.leaf->second->entries.end()) return position;
  if (++position.leaf == leaves_.end()) return std::nullopt;
  return Position{position.leaf, position.leaf->second->entries.begin()};
}

std::optional<MemoryTable::Position> MemoryTable::previous(Position position) const {
  if (position.entry != position.leaf->second->entries.begin()) return Position{position.leaf, --position.entry};
  if (position.leaf == leaves_.begin()) return std::nullopt;
  --position.leaf;
  return Position{position.leaf, std::prev(position.leaf->second->entries.end())};
}

std::optional<std::string_view> MemoryTable::get(std::string_view key) const {
  if (leaves_.empty()) return std::nullopt;
  const Entries& entries = find_leaf(key)->second->entries;
  const auto entry = entries.find(key);
  return entry == entries.end() ? std::nullopt : std::optional<std::string_view>(entry->second);
}

MemoryTable::Leaf& MemoryTable::own(Leaves::const_iterator leaf) {
  if (leaf->second.use_count() > 1) {
    leaves_.at(leaf->first) = std::make_shared<Leaf>(*leaf->second);
    ++replaced_pages_;
  }
  return *leaf->second;
}

void MemoryTable::remove_entry(Leaf& leaf, std::string_view key) {
  const auto entry = leaf.entries.find(key);
  if (entry == leaf.entries.end()) return;
  const uint64_t bytes = bytes_in_leaf(key.size(), entry->second.size());
  const uint64_t pages = own_pages(key.size(), entry->second.size());
  leaf.bytes -= bytes;
  leaf_bytes_ -= bytes;
  overflow_pages_ -= pages;
  --entries_;
  leaf.entries.erase(entry);
}

char* MemoryTable::put(std::string_view key, size_t value_bytes) {
  std::string own_key(key);
  if (leaves_.empty()) leaves_.emplace("", std::make_shared<Leaf>());
  if (key < leaves_.begin()->first) {
    auto first = leaves_.extract(leaves_.begin());
    first.key().clear();
    leaves_.insert(std::move(first));
  }
  const auto place = find_leaf(key);
  Leaf& leaf = own(place);
  remove_entry(leaf, own_key);
  const uint64_t bytes = bytes_in_leaf(own_key.size(), value_bytes);
  leaf.bytes += bytes;
  leaf_bytes_ += bytes;
  overflow_pages_ += own_pages(own_key.size(), value_bytes);
  ++entries_;
  const auto entry = leaf.entries.emplace(std::move(own_key), std::string(value_bytes, '\0')).first;
  char* const value = entry->second.data();  // a split moves the node, but not its bytes
  split(leaf, std::next(place) == leaves_.end() && std::next(entry) == leaf.entries.end());
  return value;
}

// Keys that arrive in order leave full leaves behind.
void MemoryTable::split(Leaf& leaf, bool is_append) {
  while (leaf.bytes > kPageBytes) {
    const auto upper = std::make_shared<Leaf>();
    while (upper->entries.empty() || (!is_append && 2 * upper->bytes < leaf.bytes)) {
      auto moved = leaf.entries.extract(std::prev(leaf.entries.end()));
      const uint64_t bytes = bytes_in_leaf(moved.key().size(), moved.mapped().size());
      leaf.bytes -= bytes;
      upper->bytes += bytes;
      upper->entries.insert(std::move(moved));
    }
    leaves_.emplace(upper->entries.begin()->first, upper);
  }
}

void MemoryTable::erase(std::string_view key) {
  if (!get(key)) return;
  const auto place = find_leaf(key);
  Leaf& leaf = own(place);
  remove_entry(leaf, key);
  if (leaf.entries.empty()) {
    leaves_.erase(place);
  } else if (leaf.bytes < kPageBytes / 4 && leaves_.size() > 1) {
    merge_with_neighbour(place);
  }
}

void MemoryTable::merge_with_neighbour(Leaves::const_iterator leaf) {
  const auto upper = leaf == leaves_.begin() ? std::next(leaf) : leaf;
  const auto lower = std::prev(upper);
  if (lower->second->bytes + upper->second->bytes > kPageBytes / 2) return;
  Leaf& merged = own(lower);
  merged.entries.merge(own(upper).entries);
  merged.bytes += upper->second->bytes;
  leaves_.erase(upper);
}

TableStatistics MemoryTable::statistics() const {
  constexpr uint64_t kLeavesPerBranch = 100;
  return {.entries = entries_,
          .depth = leaves_.empty() ? 0U : 2U,
          .branch_pages = leaves_.size() / kLeavesPerBranch,
          .leaf_pages = leaves_.size(),
          .overflow_pages = overflow_pages_};
}

}  // namespace capstan::lmdb_store
