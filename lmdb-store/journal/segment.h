// The files that a journal is made of. A pool keeps the next ones ready: of full size, every block written once (so
// that an fdatasync of the journal never has to grow a file), headers synced, under their final names. It also takes
// back those that are no longer needed. All of that happens on the pool's own thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "base/result.h"
#include "lmdb-store/io/disk_pacer.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/journal/journal_format.h"

namespace capstan::lmdb_store {

struct JournalOptions {
  // Segments grow with the journal, from smallest_segment() to segment_bytes. Both are multiples of 8.
  uint64_t segment_bytes = 64u << 20;
  uint64_t min_segment_bytes = UINT64_MAX;
  // Of the largest frame; a multiple of 8, at most kMaxFrameBytes. Longer entries are split.
  uint32_t frame_bytes = kMaxFrameBytes;
  // A batch that has reached this size is written at the end of its frame, without waiting for Journal::write().
  uint64_t batch_bytes = kMaxFrameBytes;
  // Kept ready beyond the one that is being written.
  uint32_t prepared_segments = 2;
  // No longer needed ones that are kept for use again rather than deleted.
  uint32_t spare_segments = 8;
  // Spares are deleted when no segment was taken or retired for this long.
  int64_t spare_lifetime_ms = 30'000;
  // After a full disk kept a segment from being prepared: the first wait before another try; it doubles up to 16 times.
  int64_t retry_ms = 250;
  // false: no threads; what they would do is done within the calls (for simulation).
  bool background = true;
  // Called when synced() has moved after request_sync, when full() has changed, when a segment is ready after there was
  // none, and on failure; on any thread, so it may only wake the worker.
  std::function<void()> on_event;
  // Set on a copy-on-write file system, where even a prepared segment may need space: whether the disk is nearly full.
  // The process then ends with a message if a write or sync still runs out of space.
  std::function<bool()> space_is_low = {};
  // Without threads: runs a requested sync later. Empty: it runs at once.
  std::function<void(std::function<void()>)> defer_sync = {};
  // See Journal::syncs_quickly().
  int64_t quick_sync_ns = 1'000'000;
  // Of the disk, which a node's journals and stores share.
  std::shared_ptr<DiskPacer> pacer = std::make_shared<DiskPacer>();

  uint64_t smallest_segment() const { return std::min(min_segment_bytes, segment_bytes); }
};

// The first error that a journal met, for all its threads. A failed journal stays failed.
class JournalFailure {
 public:
  explicit JournalFailure(bool stops_when_full = false) : stops_when_full_(stops_when_full) {}
  bool failed() const { return failed_.load(std::memory_order_acquire); }
  // Only when failed().
  Error error() const;
  void fail(Error error);

 private:
  const bool stops_when_full_;
  mutable std::mutex mutex_;
  std::atomic<bool> failed_{false};
  Error error_;
};

struct Segment {
  uint32_t number = 0;
  std::shared_ptr<File> file;
  uint64_t bytes = 0;
};

// "<directory>/<number>.wal", ten digits.
std::string segment_path(const std::string& directory, uint32_t number);
// The number in such a name; nothing for every other name.
std::optional<uint32_t> segment_number(std::string_view name);
// Segments that no journal needs have names of this form; their content means nothing.
std::string spare_path(const std::string& directory, uint32_t number);
std::optional<uint32_t> spare_number(std::string_view name);

class SegmentPool {
 public:
  // Segments are numbered from header.start on and carry `header` with the value that `synced` has at that time. All
  // references outlive the pool. The options are those of the journal.
  SegmentPool(FileSystem& files, std::string directory, const SegmentHeader& header, const JournalOptions& options,
              const std::atomic<Position>& synced, JournalFailure& failure);
  ~SegmentPool();

  // Creates the directory (on a full disk: later), finds spare segments in it and begins to prepare.
  Result<> start();
  // The next segment, waiting for it when none is ready; kFull when the disk is, or the journal's failure.
  Result<Segment> take();
  // Whether take() would return at once. For each segment, the first call waits a moment.
  bool is_ready_soon();
  // Takes back a segment that holds nothing of worth. They are given back in the order of their numbers, and leave the
  // disk in that order, so that what a crash leaves is without gaps.
  void retire(Segment segment);
  // Deletes all spares, soon: others lack the space.
  void drop_spares();
  // New segments get at most this size, unless it is below the smallest one.
  void limit_size(uint64_t bytes) { size_limit_.store(bytes, std::memory_order_relaxed); }
  // Has the pool's thread run this once, soon.
  void run(std::function<void()> task);

  // Ends the thread, and deletes the spares, the retired segments, and all segments after `last`, which must be unused.
  // Only replace_by_stub() may follow.
  Result<> close(uint32_t last);
  // Deletes the only segment that is left. An empty one of a few KiB follows it, and keeps the journal's position.
  Result<> replace_by_stub(uint32_t number);

  // The room for entries in the segments that take() would give at once. Any thread.
  uint64_t ready_room() const { return ready_room_.load(std::memory_order_acquire); }
  // Whether the last try to prepare a segment met a full disk. Any thread.
  bool full() const { return full_.load(std::memory_order_acquire); }

 private:
  using Lock = std::unique_lock<std::mutex>;

  void thread_main();
  void stop_thread();
  void wait_for_work(Lock& lock);
  uint64_t next_size() const;
  // One piece of work; false if there is none. Unlocked while it uses the disk.
  bool step(Lock& lock);
  void run_inline(Lock& lock);
  bool wants_segment() const;
  void prepare(Lock& lock);
  void discard(Lock& lock);
  void delete_spares();
  void prepared(Lock& lock, Result<Segment> segment);
  Result<> make_directory();
  Result<Segment> make_segment(uint32_t number, uint64_t bytes, const std::optional<std::string>& spare);
  Result<std::unique_ptr<File>> create_zero_filled(const std::string& path, uint64_t bytes);
  Result<> put_away(uint32_t number, bool keep);
  void notify();

  FileSystem& files_;
  const std::string directory_;
  const SegmentHeader header_;
  const JournalOptions& options_;
  const std::atomic<Position>& synced_;
  JournalFailure& failure_;
  bool has_directory_ = false;

  std::mutex mutex_;
  std::condition_variable work_;   // for the thread
  std::condition_variable taken_;  // for take()
  uint32_t next_number_;
  uint32_t awaited_number_ = 0;
  uint64_t taken_bytes_ = 0;  // and not retired
  std::deque<Segment> ready_;
  std::deque<uint32_t> retired_;
  std::deque<std::string> spares_;
  std::deque<std::function<void()>> tasks_;
  std::optional<Error> full_error_;
  uint32_t failed_tries_ = 0;
  bool retry_now_ = false;
  bool stopping_ = false;
  std::atomic<uint64_t> ready_room_{0};
  std::atomic<bool> full_{false};
  std::atomic<uint64_t> size_limit_{UINT64_MAX};
  std::thread thread_;
};

}  // namespace capstan::lmdb_store
