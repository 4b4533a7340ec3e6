// The layout of LMDB 0.9's pages. These functions stay within a page, whatever bytes it holds. Private to backend/.
#pragma once

#include <lmdb.h>

#include <algorithm>
#include <optional>
#include <string_view>

#include "base/bytes.h"
#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store::page_format {

static_assert(MDB_VERSION_MAJOR == 0 && MDB_VERSION_MINOR == 9 && sizeof(size_t) == 8,
              "Capstan needs LMDB 0.9 on a 64-bit system, because it reads LMDB's file format");

// page   u64 number, u16 unused, u16 kind, u16 end of the index, u16 start of the nodes, index: u16 offset per node
// node   u32 size of the value, u16 flags (in a branch: u48 child page), u16 size of the key, key, value
inline constexpr size_t kIndexOffset = 16;
inline constexpr size_t kNodeKeyOffset = 8;
inline constexpr uint16_t kBranchPage = 1, kLeafPage = 2, kOverflowPage = 4;
inline constexpr uint16_t kValueOverflows = 1;  // the node holds the number of the value's first page
inline constexpr size_t kTableRecordBytes = 48, kTableRootOffset = 40;
inline constexpr size_t kHeaderTransactionOffset = 144;
inline constexpr uint32_t kHeaderMagic = 0xBEEFC0DE;
inline constexpr size_t kMaxTreeDepth = 32;

inline uint16_t page_kind(std::string_view page) { return load_le<uint16_t>(page.data() + 10); }
inline size_t index_end(std::string_view page) { return load_le<uint16_t>(page.data() + 12); }
inline size_t nodes_start(std::string_view page) { return load_le<uint16_t>(page.data() + 14); }
inline size_t node_count(std::string_view page) {
  return (std::clamp(index_end(page), kIndexOffset, page.size()) - kIndexOffset) / 2;
}

struct PageNode {
  uint32_t value_bytes;
  uint16_t flags;
  std::string_view key;
  std::string_view rest;  // of the page

  uint64_t child() const { return uint64_t{flags} << 32 | value_bytes; }
  size_t inline_bytes() const { return flags == kValueOverflows ? sizeof(uint64_t) : value_bytes; }
};

inline std::optional<PageNode> node_at(std::string_view page, size_t index) {
  const size_t offset = load_le<uint16_t>(page.data() + kIndexOffset + 2 * index);
  if (offset < kIndexOffset || offset + kNodeKeyOffset > page.size()) return std::nullopt;
  const char* const node = page.data() + offset;
  const size_t key_bytes = load_le<uint16_t>(node + 6);
  const std::string_view body = page.substr(offset + kNodeKeyOffset);
  if (key_bytes > std::min(body.size(), kMaxKeyBytes)) return std::nullopt;
  return PageNode{load_le<uint32_t>(node), load_le<uint16_t>(node + 4), body.substr(0, key_bytes),
                  body.substr(key_bytes)};
}

// Whether the index accounts for all bytes in use. If not, nodes may have dropped out of it.
inline bool page_is_complete(std::string_view page) {
  size_t end = nodes_start(page);
  for (size_t i = 0; i < node_count(page); ++i) {
    const std::optional<PageNode> node = node_at(page, i);
    if (!node) return false;
    const size_t value_bytes = page_kind(page) == kBranchPage ? 0 : node->inline_bytes();
    end += (kNodeKeyOffset + node->key.size() + value_bytes + 1) & ~size_t{1};
  }
  return end == page.size() && index_end(page) % 2 == 0;
}

// The index of the branch's child in which the key belongs.
inline size_t child_for_key(std::string_view page, std::string_view key) {
  size_t low = 0;
  for (size_t high = node_count(page); low + 1 < high;) {
    const size_t middle = (low + high) / 2;
    const std::optional<PageNode> node = node_at(page, middle);
    (node && node->key <= key ? low : high) = middle;
  }
  return low;
}

}  // namespace capstan::lmdb_store::page_format
