#include "lmdb-store/backend/lmdb_pages.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <optional>

#include "lmdb-store/backend/entry_checksum.h"
#include "lmdb-store/backend/entry_compression.h"
#include "lmdb-store/backend/lmdb_page_format.h"

namespace capstan::lmdb_store {

using namespace page_format;

uint64_t LmdbFile::size() const {
  struct stat status {};
  return ::fstat(descriptor, &status) == 0 ? static_cast<uint64_t>(status.st_size) : 0;
}

bool headers_are_consecutive(const LmdbFile& file) {
  // Another process may commit between the two reads.
  for (int attempt = 0; attempt < 3; ++attempt) {
    uint64_t ids[2] = {};
    for (size_t page = 0; page < 2; ++page) {
      const auto offset = static_cast<off_t>(page * file.page_bytes + kHeaderTransactionOffset);
      if (::pread(file.descriptor, &ids[page], sizeof(uint64_t), offset) <= 0) return false;
    }
    if (ids[0] + 1 == ids[1] || ids[1] + 1 == ids[0] || (ids[0] | ids[1]) == 0) return true;
  }
  return false;
}

// A map is aligned only to the kernel's pages, and a file from another machine may have larger ones. So the leaf may
// begin at any 4 KiB boundary before the address. It begins where the bytes equal the file's page of that number.
const char* MappedPages::find_start(const char* in_leaf, const LmdbFile& file) {
  constexpr size_t kMinPageBytes = 4096;
  const uint64_t pages = file.size() / file.page_bytes;
  std::string stored;
  for (size_t back = reinterpret_cast<uintptr_t>(in_leaf) % kMinPageBytes; back < file.page_bytes;
       back += kMinPageBytes) {
    const std::string_view head(in_leaf - back, back);
    if (back < kIndexOffset || load_le<uint64_t>(head.data()) >= pages) continue;
    const uint64_t offset = load_le<uint64_t>(head.data()) * file.page_bytes;
    stored.resize(back);
    if (::pread(file.descriptor, stored.data(), back, static_cast<off_t>(offset)) <= 0 || stored != head) continue;
    const char* const start = head.data() - offset;
    if (load_le<uint64_t>(start) == 0 && load_le<uint32_t>(start + kIndexOffset) == kHeaderMagic) return start;
  }
  return nullptr;
}

std::string_view MappedPages::leaf_of(std::string_view key) const {
  const size_t offset = reinterpret_cast<uintptr_t>(key.data()) - reinterpret_cast<uintptr_t>(map.data());
  return offset < map.size() ? map.substr(offset & ~(page_bytes - 1), page_bytes) : std::string_view();
}

bool MappedPages::has_valid_header(std::string_view key) const {
  const std::string_view page = leaf_of(key);
  return page.empty() ||
         (page_kind(page) == kLeafPage && index_end(page) <= nodes_start(page) && nodes_start(page) < page.size());
}

std::optional<MappedPages::Bounds> MappedPages::bounds_of(std::string_view key, uint64_t root) const {
  Bounds bounds;
  if (key.empty()) return bounds;
  for (uint64_t number = root, depth = 0; depth < kMaxTreeDepth && number < map.size() / page_bytes; ++depth) {
    const std::string_view page = map.substr(number * page_bytes, page_bytes);
    if (page.data() == leaf_of(key).data()) return bounds;
    const size_t index = child_for_key(page, key);
    const std::optional<PageNode> node = node_at(page, index);
    const std::optional<PageNode> next = index + 1 < node_count(page) ? node_at(page, index + 1) : std::nullopt;
    if (page_kind(page) != kBranchPage || !node || (!next && !page_is_complete(page))) break;
    if (index > 0) bounds.low = node->key.data();
    if (next) bounds.high = next->key.data();
    number = node->child();
  }
  return std::nullopt;
}

bool MappedPages::are_adjacent(std::string_view before, std::string_view after, std::string_view table_record) const {
  if (table_record.size() != kTableRecordBytes || (!before.empty() && !page_is_complete(leaf_of(before)))) return false;
  const auto root = load_le<uint64_t>(table_record.data() + kTableRootOffset);
  const std::optional<Bounds> left = bounds_of(before, root), right = bounds_of(after, root);
  return left && right && left->high == right->low;
}

bool TableWalk::run(std::string_view record) {
  if (record.size() != kTableRecordBytes) {
    visitor_.damage({});
  } else if (const auto root = load_le<uint64_t>(record.data() + kTableRootOffset); root != UINT64_MAX) {
    visit_page(root);
  }
  return !stopped_;
}

bool TableWalk::read(uint64_t page_number, uint64_t bytes, std::string& out) const {
  const uint64_t offset = page_number * file_.page_bytes;
  if (page_number > file_bytes_ / file_.page_bytes || offset + bytes > file_bytes_) return false;
  out.resize(bytes);
  for (size_t done = 0; done < bytes;) {
    const ssize_t n = ::pread(file_.descriptor, out.data() + done, bytes - done, static_cast<off_t>(offset + done));
    if (n <= 0) return false;
    done += static_cast<size_t>(n);
  }
  // The entries' own checksums decide whether they are usable.
  if (load_le<uint64_t>(out.data()) != page_number) visitor_.damage({});
  return true;
}

void TableWalk::visit_page(uint64_t number) {
  std::string page;
  const bool cycle = path_.size() == kMaxTreeDepth || std::ranges::contains(path_, number);
  if (cycle || !read(number, file_.page_bytes, page) || node_count(page) == 0) return visitor_.damage({});
  if (page_kind(page) == kBranchPage) {
    path_.push_back(number);
    visit_branch(page);
    return path_.pop_back();
  }
  if (page_kind(page) != kLeafPage && !file_.checksums) return visitor_.damage({});
  for (size_t i = 0; i < node_count(page) && !stopped_; ++i) visit_entry(page, i);
  if (!stopped_ && (page_kind(page) != kLeafPage || !page_is_complete(page))) visitor_.damage({});
}

void TableWalk::visit_branch(std::string_view page) {
  const size_t count = node_count(page);
  for (size_t i = last_key_.empty() && !from_.empty() ? child_for_key(page, from_) : 0; i < count && !stopped_; ++i) {
    const std::optional<PageNode> node = node_at(page, i);
    if (!node || (i > 0 && node->key <= last_key_)) visitor_.damage({});
    if (!node) continue;
    if (i > 0) separator_ = node->key;
    if (!last_key_.empty()) loader_.walk_to(page, i);
    visit_page(node->child());
  }
  if (!stopped_ && !page_is_complete(page)) visitor_.damage({});
}

void TableWalk::visit_entry(std::string_view page, size_t index) {
  const std::optional<PageNode> node = node_at(page, index);
  if (!node) return visitor_.damage({});
  if (last_key_.empty() && node->key < from_) return;
  if (node->flags > kValueOverflows || node->inline_bytes() > node->rest.size()) return visitor_.damage(node->key);
  std::string_view value = node->rest.substr(0, node->inline_bytes());
  if (node->flags == kValueOverflows) {
    loader_.walk_to(page, index);
    const bool readable = read(load_le<uint64_t>(value.data()), kIndexOffset + node->value_bytes, overflow_);
    if (!readable || page_kind(overflow_) != kOverflowPage) return visitor_.damage(node->key);
    value = std::string_view(overflow_).substr(kIndexOffset);
  }
  if (file_.checksums) {
    const EntryChecksum checksum(table_, node->key, value.size());
    if (!checksum.matches(value)) return visitor_.damage(node->key);
    const bool compressed = checksum.is_compressed(value) && !visitor_.wants_stored;
    if (!visitor_.wants_stored) value.remove_prefix(EntryChecksum::kBytes);
    if (compressed && !decompress_entry(value, decompressed_)) return visitor_.damage(node->key);
    if (compressed) value = decompressed_;
  }
  if (node->key <= last_key_) return visitor_.damage({});
  if (node->key < separator_) visitor_.damage({});  // the entry is intact, but a search would miss it
  separator_.clear();
  last_key_ = node->key;
  stopped_ = !visitor_.entry(node->key, value);
}

}  // namespace capstan::lmdb_store
