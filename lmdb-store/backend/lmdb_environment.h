// A Store on disk: one LMDB environment in a directory of its own, one named database per Table.
//
// Commits are durable (LMDB syncs the data, then the meta page). The map is read-only (no MDB_WRITEMAP): a full disk is
// an error of write(), never a SIGBUS. The map starts small and grows by reopening the environment at a moment without
// transactions: write() sees to it that there is room for what the caller expects, and makes the map twice as large
// after a batch that found it full. LMDB keeps the memory of its largest batch for the next one; release_memory() gives
// it back.
//
// One process writes an environment; others may read it meanwhile (Options::read_only). Every entry has checksums
// (entry_checksum.h), except in a file of format 2, which takes no batch until it is rewritten (lmdb_rewrite.h).
// Threads: as store.h says; the other functions may be called from any thread unless they say otherwise.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "lmdb-store/backend/page_loader.h"
#include "lmdb-store/backend/store.h"

struct MDB_env;
struct MDB_txn;

namespace capstan::lmdb_store {

struct LmdbFile;

class LmdbEnvironment final : public Store {
 public:
  struct Options {
    uint64_t min_map_bytes = uint64_t{64} << 20;
    unsigned max_readers = 254;            // views open at one time, those of other processes included
    bool read_only = false;                // an environment that exists; write() is a CHECK
    bool syncs = true;                     // false: the owner syncs the file before anything depends on it
    std::shared_ptr<Disk> disk = nullptr;  // see Store
  };

  // Creates the directory (its parent must exist) and the environment if they are not there, unless read_only.
  // Errors: kNotFound (read_only), kIo, kFull, kCorrupt (truncated, or its header is unreadable), kInvalid (a newer
  // format).
  static Result<std::unique_ptr<LmdbEnvironment>> open(std::string directory, const Options& options);
  ~LmdbEnvironment() override;

  Result<std::unique_ptr<ReadView>> read() override;
  Result<std::unique_ptr<WriteBatch>> write(uint64_t expected_bytes = 0) override;
  bool needs_growth() const override { return map_was_full_.load(std::memory_order_relaxed); }
  uint64_t size_bytes() const override { return file_bytes_.load(std::memory_order_relaxed); }
  void trim_memory(uint64_t max_pages) override;

  Result<std::unique_ptr<WalkableView>> read_walkable() override;
  Result<> preload(const std::atomic<bool>& cancelled) override;
  Result<StoreStatistics> statistics() override;
  Result<PageSample> sample_pages() override;
  Result<std::unique_ptr<StoreRewrite>> begin_rewrite(DiskClaim claim) override;
  Result<std::unique_ptr<StoreMerge>> begin_merge(MergeOptions options) override;
  Result<> compact(CompactionOptions options) override;

  void note_cache_miss() {
    if (size_bytes() > kSmallFileBytes) cache().note_miss();
  }
  // The memory that LMDB keeps of past batches, in the whole process.
  static uint64_t retained_bytes_of_all();
  // Frees what LMDB keeps of past batches. Waits for the open views to end; from the thread that writes, not while a
  // batch lives (CHECK).
  Result<> release_memory();

 private:
  friend class LmdbView;
  friend class LmdbBatch;
  friend class LmdbCursor;
  friend class LmdbRewrite;

  LmdbEnvironment(std::string directory, const Options& options);

  Result<> open_environment(uint64_t map_bytes);
  int open_tables();
  int open_format(MDB_txn* txn, bool fresh);
  Result<> check_file();
  LmdbFile file() const;
  PageLoader page_loader() const;
  void close_environment();
  // Closes and opens again, with a map of at least `map_bytes`, at a moment without views.
  Result<> reopen(uint64_t map_bytes);
  // Takes over the files of that directory. Needs the write lock.
  Result<> replace_files(const std::string& replacement);
  void unmap_pages();
  // Runs an LMDB call that writes to the lock file's mapping.
  void with_lock_file(absl::FunctionRef<void()> call) const;
  Result<> make_room(uint64_t expected_bytes);
  Result<MDB_txn*> begin_read();
  void end_read(MDB_txn* txn, bool reusable);
  Error error(int code, const char* what) const;
  // Remembers what the next write() has to do about it.
  Error write_error(int code, const char* what);
  // Has the next start salvage the file.
  void leave_damage_marker() const;
  void begin_write();
  void end_write();
  void set_retained_pages(uint64_t pages);
  void update_size();

  const Options options_;

  // Changed only by reopen(), when there is neither a view nor a batch.
  MDB_env* env_ = nullptr;  // null if reopening failed
  std::array<unsigned, kTables> tables_{};
  uint64_t map_bytes_ = 0;
  size_t page_bytes_ = 0;
  std::string_view map_;

  std::atomic<uint64_t> file_bytes_{0};
  std::atomic<bool> map_was_full_{false};
  std::atomic<bool> writing_{false};
  std::atomic<uint64_t> commits_{0};
  std::atomic<uint64_t> retained_pages_{0};  // LMDB's memory of its largest batch

  std::mutex write_mutex_;  // held by a batch, or by a compaction; guards what follows
  std::optional<std::vector<std::pair<Table, std::string>>> changed_keys_;  // collected during a compaction
  bool batch_failed_ = false;
  std::optional<Error> fatal_;  // no batch may follow

  std::mutex mutex_;  // guards what follows
  std::condition_variable views_end_;
  std::condition_variable gate_opens_;
  bool gate_closed_ = false;  // new views wait
  unsigned views_ = 0;
  std::vector<MDB_txn*> idle_reads_;  // reset, with their reader slots; renewed by the next views
};

}  // namespace capstan::lmdb_store
