// A Store in memory, for tests and simulation: the same semantics as LmdbEnvironment's, nothing durable. Its file takes
// space as LMDB's does: it grows by split and copied pages, and only a rewrite makes it smaller.
#pragma once

#include <array>
#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

class MemoryFile;

// What outlives an open MemoryStore.
class MemoryDirectory {
 public:
  // Takes bytes from a simulated volume, or returns them if the number is negative. False: the volume is full.
  using Allocate = std::function<bool(int64_t bytes)>;

  explicit MemoryDirectory(Allocate allocate = [](int64_t) { return true; });

  // Holding the file is like having a hard link to it.
  std::shared_ptr<MemoryFile> file();
  void replace_file(std::shared_ptr<MemoryFile> file);
  // The `count` commits after the next `after` ones fail with `code`, and leave nothing behind. After kIo or kCorrupt,
  // none succeeds any more. The installation of a new file counts as a commit. From the thread that writes.
  void fail_commits(uint64_t after, ErrorCode code, uint64_t count = 1);

 private:
  friend class MemoryStore;
  friend class MemoryBatch;
  friend class MemoryRewrite;

  // Consumes one planned failure.
  Result<> planned_outcome();

  const Allocate allocate_;
  std::mutex mutex_;  // guards file_
  std::shared_ptr<MemoryFile> file_;
  // The writer's.
  uint64_t commits_ = 0;
  uint64_t failures_after_ = 0;
  uint64_t failures_ = 0;
  ErrorCode failure_code_ = ErrorCode::kFull;
  std::optional<Error> fatal_;
};

// Stands for the page cache: it has some of the entries that were read last. Any thread.
class RecentEntries {
 public:
  void add(Table table, std::string_view key);
  bool contains(Table table, std::string_view key) const;
  void clear();
  // How many added entries it did not have.
  uint64_t misses() const { return misses_; }

 private:
  static constexpr size_t kEntries = 256;

  mutable std::mutex mutex_;     // guards hashes_
  std::deque<uint64_t> hashes_;  // the oldest first
  std::atomic<uint64_t> misses_{0};
};

class MemoryStore final : public Store {
 public:
  MemoryStore() : MemoryStore(std::make_shared<MemoryDirectory>(), "(memory)", nullptr) {}
  MemoryStore(std::shared_ptr<MemoryDirectory> content, std::string path, std::shared_ptr<Disk> disk);

  Result<std::unique_ptr<ReadView>> read() override;
  Result<std::unique_ptr<WalkableView>> read_walkable() override;
  Result<std::unique_ptr<WriteBatch>> write(uint64_t expected_bytes = 0) override;
  bool needs_growth() const override { return false; }
  uint64_t size_bytes() const override { return size_bytes_.load(std::memory_order_relaxed); }
  Result<> preload(const std::atomic<bool>& /*cancelled*/) override { return {}; }
  Result<StoreStatistics> statistics() override;
  Result<PageSample> sample_pages() override;
  Result<std::unique_ptr<StoreRewrite>> begin_rewrite(DiskClaim claim) override;
  Result<std::unique_ptr<StoreMerge>> begin_merge(MergeOptions options) override;
  // It copies in one step, so no batch may run meanwhile.
  Result<> compact(CompactionOptions options) override;

  // See MemoryDirectory.
  void fail_commits(uint64_t after, ErrorCode code, uint64_t count = 1) { content_->fail_commits(after, code, count); }
  // Reads fail from now on.
  void fail_reads() { fails_reads_ = true; }
  RecentEntries& page_cache() { return recent_; }
  // So many times somebody began to read.
  uint64_t reads() const { return reads_; }

 private:
  friend class MemoryBatch;
  friend class MemoryRewrite;

  const std::shared_ptr<MemoryDirectory> content_;
  std::atomic<uint64_t> size_bytes_;
  std::atomic<bool> writing_{false};
  std::atomic<bool> fails_reads_{false};
  std::atomic<uint64_t> reads_{0};
  RecentEntries recent_;
};

}  // namespace capstan::lmdb_store
