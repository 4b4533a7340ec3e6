#include "lmdb-store/backend/page_loader.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <array>
#include <bit>
#include <utility>

#include "base/prefetch.h"
#include "base/random.h"
#include "lmdb-store/backend/lmdb_page_format.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/io/paced_work.h"

namespace capstan::lmdb_store {

using namespace page_format;

namespace {

// Enough to keep a disk busy, and few enough that other reads wait only milliseconds behind them.
constexpr size_t kParallelReads = 32;
constexpr uint64_t kRequestPieceBytes = 128 << 10;  // the kernel may ignore the rest of a longer one

uint64_t kernel_page_bytes() {
  static const auto bytes = static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
  return bytes;
}

// The bytes that the calling thread has requested from disks, including reads that have not ended.
uint64_t thread_bytes_read() {
  constexpr uint64_t kBlockBytes = 512;
  rusage usage{};
  ::getrusage(RUSAGE_THREAD, &usage);
  return static_cast<uint64_t>(usage.ru_inblock) * kBlockBytes;
}

uint64_t root_page(std::string_view table_record) {
  if (table_record.size() != kTableRecordBytes) return UINT64_MAX;
  return load_le<uint64_t>(table_record.data() + kTableRootOffset);
}

// What the leaf's entries would save in pages that are filled with entries of their size. A gap that is too small for
// its largest entry does not count, because a compaction would leave such gaps again.
uint64_t spare_leaf_bytes(std::string_view page) {
  for (size_t i = 0; i < node_count(page); ++i) {
    const std::optional<PageNode> node = node_at(page, i);
    if (!node || index_end(page) + 2 + kNodeKeyOffset + node->key.size() + node->inline_bytes() > nodes_start(page))
      return 0;
  }
  const size_t entry_bytes = (page.size() - std::min(nodes_start(page), page.size())) / node_count(page) + 2;
  const size_t capacity = std::max((page.size() - kIndexOffset) / entry_bytes, node_count(page));
  return page.size() - page.size() * node_count(page) / capacity;
}

// It reads the leaf only if the key points into it, because any other page may be on disk.
bool is_first_key(std::string_view leaf, std::string_view key) {
  const size_t offset = reinterpret_cast<uintptr_t>(key.data()) - reinterpret_cast<uintptr_t>(leaf.data());
  if (offset >= leaf.size() || node_count(leaf) == 0) return false;
  const std::optional<PageNode> first = node_at(leaf, 0);
  return first && first->key.data() == key.data();
}

// Into the processor's caches. It does nothing for a page that is not mapped in.
void prefetch_page(std::string_view page) {
  constexpr size_t kCacheLineBytes = 64;
  for (size_t offset = 0; offset < page.size(); offset += kCacheLineBytes) prefetch_line(page.data() + offset);
}

}  // namespace

uint64_t PageLoader::cost() const { return std::max(requests_, requested_bytes_ / kBytesPerRequest); }

// ---- requests

// Precondition: the offset begins a page of the kernel, and bytes <= kRequestPieceBytes.
std::optional<uint64_t> PageLoader::uncached_bytes(uint64_t offset, uint64_t bytes) const {
  std::array<unsigned char, kRequestPieceBytes / 4096> cached{};
  const auto flags = std::span(cached).first((bytes + kernel_page_bytes() - 1) / kernel_page_bytes());
  if (::mincore(const_cast<char*>(map_.data()) + offset, bytes, flags.data()) != 0) return std::nullopt;
  const auto missing = std::ranges::count_if(flags, [](unsigned char flag) { return (flag & 1U) == 0; });
  return static_cast<uint64_t>(missing) * kernel_page_bytes();
}

// A sandbox may refuse mincore(). The thread's count of blocks read then shows whether the advice went to the disk.
uint64_t PageLoader::request_piece(uint64_t offset, uint64_t bytes) const {
  const auto advise = [&] {
    ::posix_fadvise(descriptor_, static_cast<off_t>(offset), static_cast<off_t>(bytes), POSIX_FADV_WILLNEED);
  };
  if (const std::optional<uint64_t> missing = uncached_bytes(offset, bytes)) {
    if (*missing != 0) advise();
    return *missing;
  }
  const uint64_t before = thread_bytes_read();
  advise();
  return thread_bytes_read() - before;
}

void PageLoader::request_bytes(uint64_t offset, uint64_t bytes) {
  const uint64_t end = std::min<uint64_t>(offset + bytes, map_.size());
  for (offset -= offset % kernel_page_bytes(); offset < end; offset += kRequestPieceBytes) {
    const uint64_t missing_bytes = request_piece(offset, std::min(kRequestPieceBytes, end - offset));
    if (missing_bytes == 0) continue;
    ++requests_;
    requested_bytes_ += missing_bytes;
  }
}

// Adjacent pages share a request.
void PageLoader::request(std::span<Run> runs) {
  std::ranges::sort(runs, {}, &Run::first);
  for (size_t i = 0; i < runs.size();) {
    const uint64_t first = runs[i].first;
    uint64_t end = first;
    for (; i < runs.size() && runs[i].first <= end; ++i) end = std::max(end, runs[i].first + runs[i].pages);
    request_bytes(first * page_bytes_, (end - first) * page_bytes_);
  }
}

void PageLoader::request_mapped(std::string_view bytes) {
  const size_t offset = reinterpret_cast<uintptr_t>(bytes.data()) - reinterpret_cast<uintptr_t>(map_.data());
  if (offset < map_.size()) request_bytes(offset, bytes.size());
}

void PageLoader::load_bytes(uint64_t offset, uint64_t bytes) {
  request_bytes(offset, bytes);
  char last = 0;
  [[maybe_unused]] const ssize_t waited = ::pread(descriptor_, &last, 1, static_cast<off_t>(offset + bytes - 1));
}

// ---- the tree

std::string_view PageLoader::mapped_page(uint64_t number) const {
  return number < map_.size() / page_bytes_ ? map_.substr(number * page_bytes_, page_bytes_) : std::string_view();
}

// The child of a branch's node, or the overflow pages of a leaf's.
PageLoader::Run PageLoader::run_below(std::string_view page, size_t index) const {
  constexpr uint64_t kMaxValueBytes = 1 << 20;  // the size is not verified yet
  const std::optional<PageNode> node = index < node_count(page) ? node_at(page, index) : std::nullopt;
  Run run{};
  if (node && page_kind(page) == kBranchPage) {
    run = {node->child(), 1};
  } else if (node && node->flags == kValueOverflows && node->rest.size() >= sizeof(uint64_t)) {
    const uint64_t bytes = kIndexOffset + std::min<uint64_t>(node->value_bytes, kMaxValueBytes);
    run = {load_le<uint64_t>(node->rest.data()), (bytes + page_bytes_ - 1) / page_bytes_};
  }
  return mapped_page(run.first).empty() || mapped_page(run.first + run.pages - 1).empty() ? Run{} : run;
}

// The value of the first entry that begins with the key. If there is none, a look-up reads the checksums at the start
// of both neighbours' values.
std::array<PageLoader::Run, 2> PageLoader::values_near(std::string_view leaf, std::string_view key) const {
  const size_t found = child_for_key(leaf, key);
  std::array<Run, 2> runs{};
  for (size_t i = 0; i < runs.size() && found + i < node_count(leaf); ++i) {
    const std::optional<PageNode> node = node_at(leaf, found + i);
    runs[i] = run_below(leaf, found + i);
    if (node && node->key.starts_with(key)) return {runs[i], Run{}};
    runs[i].pages = std::min<uint64_t>(runs[i].pages, 1);
    if (node && node->key > key) break;
  }
  return runs;
}

// Of a long value, it checks only the beginning. It avoids requesting pages, because that waits if the disk's queue is
// full.
bool PageLoader::is_cached(Run run) const {
  if (run.pages == 0) return true;
  const uint64_t begin = run.first * page_bytes_;
  const uint64_t offset = begin - begin % kernel_page_bytes();
  const uint64_t bytes = std::min(begin + run.pages * page_bytes_ - offset, kRequestPieceBytes);
  const std::optional<uint64_t> missing = uncached_bytes(offset, bytes);
  return (missing ? *missing : request_piece(offset, bytes)) == 0;
}

bool PageLoader::is_path_cached(uint64_t root, std::string_view key) const {
  if (mapped_page(root).empty()) return true;
  if (!is_cached({root, 1})) return false;
  std::string_view parent;
  std::string_view page = mapped_page(root);
  size_t child = 0;
  for (size_t depth = 0; depth < kMaxTreeDepth && page_kind(page) == kBranchPage; ++depth) {
    parent = page;
    child = child_for_key(parent, key);
    const Run below = run_below(parent, child);
    if (below.pages == 0) return true;
    if (!is_cached(below)) return false;
    page = mapped_page(below.first);
  }
  if (!std::ranges::all_of(values_near(page, key), [this](Run value) { return is_cached(value); })) return false;
  if (parent.empty() || node_count(page) == 0) return true;
  // A look-up verifies an absent key by both its neighbours, and one of them may be in another leaf.
  const std::optional<PageNode> first = node_at(page, 0);
  const std::optional<PageNode> last = node_at(page, node_count(page) - 1);
  if (first && key < first->key && child > 0) return is_cached(run_below(parent, child - 1));
  return !last || key <= last->key || is_cached(run_below(parent, child + 1));
}

bool PageLoader::is_key_cached(std::string_view table_record, std::string_view key) const {
  bool cached = true;  // if a page is damaged, the look-up reports that
  (void)run_guarded([&] { cached = is_path_cached(root_page(table_record), key); });
  return cached;
}

// Descends one level at a time for all keys.
void PageLoader::load_paths(uint64_t root, std::span<const std::string> keys) {
  if (mapped_page(root).empty()) return;
  std::array<uint64_t, kParallelReads> paths{};  // the page that each key has reached; 0: none
  std::fill_n(paths.begin(), keys.size(), root);
  for (size_t depth = 0; depth < kMaxTreeDepth; ++depth) {
    std::array<Run, 2 * kParallelReads> runs{};
    size_t count = 0;
    for (size_t i = 0; i < keys.size(); ++i) {
      if (paths[i] == 0) continue;
      const std::string_view page = mapped_page(std::exchange(paths[i], 0));
      if (page_kind(page) == kBranchPage) {
        runs[count] = run_below(page, child_for_key(page, keys[i]));
        if (runs[count].pages != 0) paths[i] = runs[count++].first;
        continue;
      }
      for (const Run value : values_near(page, keys[i])) {
        if (value.pages != 0) runs[count++] = value;
      }
    }
    if (count == 0) return;
    request(std::span(runs).first(count));
    // Waits for the last request, so that the thread wakes up only once.
    const Run last = runs[count - 1];
    [[maybe_unused]] const volatile char touched = mapped_page(last.first + last.pages - 1).front();
  }
}

void PageLoader::load_keys(std::string_view table_record, std::span<const std::string> keys) {
  for (size_t first = 0; first < keys.size(); first += kParallelReads) {
    const auto some = keys.subspan(first, std::min(kParallelReads, keys.size() - first));
    (void)run_guarded([&] { load_paths(root_page(table_record), some); });
  }
}

// Follows random paths. A page on a path stands for as many pages as the fan-outs above it multiply to.
PageSample PageLoader::sample_pages(std::string_view table_record) const {
  constexpr uint64_t kPaths = 32;
  Random random(root_page(table_record));
  PageSample sum;
  const auto follow_path = [&] {
    std::string_view page = mapped_page(root_page(table_record));
    for (uint64_t weight = 1, depth = 0; depth < kMaxTreeDepth && !page.empty() && node_count(page) > 0; ++depth) {
      for (uint64_t index = 0, previous = 0; index < node_count(page); ++index) {
        const Run run = run_below(page, index);
        if (run.pages != 0 && run.first < std::exchange(previous, run.first)) sum.misplaced_pages += weight;
      }
      if (page_kind(page) == kLeafPage) sum.spare_bytes += weight * spare_leaf_bytes(page);
      if (page_kind(page) != kBranchPage) return;
      weight *= node_count(page);
      page = mapped_page(run_below(page, random.below(node_count(page))).first);
    }
  };
  for (uint64_t path = 0; path < kPaths; ++path) (void)run_guarded(follow_path);
  return {sum.misplaced_pages / kPaths, sum.spare_bytes / kPaths};
}

// ---- walks

void PageLoader::walk_to(std::string_view page, size_t index) {
  constexpr uint64_t kMaxBytesAhead = 512 << 10;
  WalkPosition& at = page_kind(page) == kBranchPage ? in_branch_ : in_leaf_;
  const auto number = load_le<uint64_t>(page.data());
  if (number == at.page && index == at.index) return;
  if (number != at.page || index < at.index) at = {number};
  at.index = index;
  if (run_below(page, index).pages != 0) ++steps_;
  const size_t window = std::min(std::bit_floor(steps_ / 2), kParallelReads);
  if (window == 0) return;
  // It ends at a multiple of the window, so that it requests many pages at a time.
  const size_t end = std::min((index / window + 2) * window, node_count(page));
  if (end <= at.requested_end) return;
  std::array<Run, 2 * kParallelReads> runs{};
  size_t count = 0;
  for (uint64_t pages = 0; index < end && pages * page_bytes_ < kMaxBytesAhead; ++index) {
    const Run run = run_below(page, index);
    pages += run.pages;
    if (index >= at.requested_end && run.pages != 0) runs[count++] = run;
  }
  at.requested_end = index;
  request(std::span(runs).first(count));
}

// Returns the branch above the key's leaf, and the leaf's index there. The branch is empty if the root is a leaf.
std::pair<std::string_view, size_t> PageLoader::parent_of_leaf(uint64_t root, std::string_view key) const {
  std::string_view parent;
  std::string_view page = mapped_page(root);
  size_t index = 0;
  for (size_t depth = 0; depth < kMaxTreeDepth && !page.empty() && page_kind(page) == kBranchPage; ++depth) {
    parent = page;
    index = child_for_key(parent, key);
    page = mapped_page(run_below(parent, index).first);
  }
  return {parent, index};
}

bool PageLoader::load_in_order(std::string_view table_record, std::string_view key, uint64_t bytes) {
  constexpr uint64_t kMaxGapPages = 64;  // the large values of a leaf
  uint64_t first_page = 0;
  (void)run_guarded([&] {
    const auto [parent, index] = parent_of_leaf(root_page(table_record), key);
    size_t in_order = 0;
    uint64_t start = 0;
    for (size_t i = 1; !parent.empty() && i < node_count(parent); ++i) {
      const uint64_t previous = run_below(parent, i - 1).first;
      if (run_below(parent, i).first - previous > kMaxGapPages) continue;
      ++in_order;
      if (start == 0 || i <= index + 1) start = previous;
    }
    if (in_order != 0 && 4 * in_order >= 3 * (node_count(parent) - 1)) first_page = start;
  });
  if (first_page == 0) return false;
  load_bytes(first_page * page_bytes_, std::min(bytes, map_.size() - first_page * page_bytes_));
  return true;
}

void PageLoader::walk_to_key(std::string_view table_record, std::string_view key) {
  (void)run_guarded([&] {
    // A walk has usually come to the first key of the next leaf, which needs no search.
    if (in_branch_.page != 0 && !mapped_page(in_branch_.page).empty()) {
      const std::string_view parent = mapped_page(in_branch_.page);
      const size_t next = in_branch_.index + 1;
      const Run below = run_below(parent, next);
      if (const std::string_view leaf = mapped_page(below.first); below.pages != 0 && is_first_key(leaf, key)) {
        walk_to(parent, next);
        walk_to(leaf, 0);
        if (const Run after = run_below(parent, next + 1); after.pages != 0) prefetch_page(mapped_page(after.first));
        return;
      }
    }
    const uint64_t root = root_page(table_record);
    const auto [parent, index] = parent_of_leaf(root, key);
    const std::string_view page = mapped_page(parent.empty() ? root : run_below(parent, index).first);
    if (!parent.empty()) walk_to(parent, index);
    if (!page.empty()) walk_to(page, child_for_key(page, key));
  });
}

}  // namespace capstan::lmdb_store
