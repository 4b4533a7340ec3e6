// The files of a shard's log history (log_history.h). Each holds one run of records and never changes, so the names in
// the directory are the index. Nothing is synced: a missing or damaged file is only a gap.
//
// Belongs to the shard's worker. All I/O runs on other threads, for which only the destructor waits.
#pragma once

#include <atomic>
#include <deque>
#include <future>
#include <memory>

#include "lmdb-store/io/paced_work.h"
#include "server/process/platform.h"
#include "server/replication/history/record_run.h"

namespace capstan {

class HistoryFiles {
 public:
  using Time = consensus::Time;
  struct Options {
    std::string directory;
    uint64_t owner = 0;          // another replica's files fail their checksums
    Dot committed;               // files beyond it come from a later life of a restored directory
    uint64_t file_overhead = 0;  // counts towards bytes()
  };

  HistoryFiles(Platform& platform, Options options, Time now);
  HistoryFiles(const HistoryFiles&) = delete;
  ~HistoryFiles() { cancelled_ = true; }

  // Once per loop iteration: takes the results of I/O, and starts more. Writes leave `spare_bytes` of the disk free.
  void drive(uint64_t spare_bytes, Time now);
  // drive() should be called again soon.
  bool is_busy() const { return !is_stalled_ && (update_.valid() || read_.valid() || !queued_.empty()); }
  // The running update has taken over a second.
  bool is_stalled() const { return is_stalled_; }
  // The files of earlier starts are known.
  bool is_listed() const { return is_listed_; }

  // Precondition: is_listed(), and the run begins after last(end.log).
  void add(const Dot& end, SharedRun run);
  // Removes the files that the clock covers; nullopt: all.
  void release(const std::optional<Clock>& clock);
  // Precondition: bytes() > 0.
  void lose_oldest();
  void note_lost(const Dot& end) { lost_.merge(Clock{end}); }
  // A replica that does not cover this clock needs a record that could not be kept.
  const Clock& lost() const { return lost_; }

  bool contains(const Dot& dot) const { return find(dot) != index_.end(); }
  // Returns nullptr until the file is read; ask again after each drive(). Precondition: contains(dot).
  std::shared_ptr<const DecodedRun> read(const Dot& dot);

  uint64_t last(LogId log) const;
  uint64_t bytes() const { return bytes_; }
  uint64_t bytes_above(const Clock& clock) const;
  uint64_t queued_bytes() const { return queued_bytes_; }
  uint64_t writing_bytes() const { return writing_bytes_; }
  // Of the disk, beyond the spare bytes.
  uint64_t free_bytes() const { return free_bytes_; }

 private:
  struct File {
    Dot end;
    uint64_t first = 0;
    uint64_t bytes = 0;
    uint64_t sequence = 0;  // counts this start's files
    std::string name() const;
  };
  using FileIndex = std::map<Dot, File>;  // by `end`
  struct Write {
    File file;
    std::vector<SharedBytes> pieces;
  };
  struct Outcome {
    std::vector<std::string> listed = {};
    std::vector<Dot> failed = {};
    uint64_t free_bytes = UINT64_MAX;
  };

  FileIndex::const_iterator find(const Dot& dot) const;
  void insert(const File& file);
  void remove(FileIndex::const_iterator file);
  void lose(Dot end);
  void adopt(const std::string& name);
  void start_update(uint64_t spare_bytes, Time now);
  void finish_update();
  void finish_read();
  void start_write_back();

  // These run on other threads.
  std::string path(const std::string& name) const { return options_.directory + '/' + name; }
  uint64_t checksum(const File& file, std::span<const std::string_view> pieces) const;
  bool store(const Write& write) const;
  Outcome update(std::vector<Write> writes, const std::vector<std::string>& removals, uint64_t spare) const;
  std::shared_ptr<const DecodedRun> load(const File& file) const;

  lmdb_store::FileSystem& files_;
  const Options options_;
  const std::launch launch_;
  std::atomic<bool> cancelled_{false};
  const lmdb_store::PacedWork pace_;
  FileIndex index_;
  Clock lost_;
  uint64_t bytes_ = 0;
  uint64_t free_bytes_ = UINT64_MAX;
  bool is_listed_ = false;
  bool is_stalled_ = false;

  std::vector<Write> queued_;
  std::vector<std::string> removals_;
  uint64_t queued_bytes_ = 0;
  uint64_t writing_bytes_ = 0;
  // Values of File::sequence.
  uint64_t last_added_ = 0;
  uint64_t last_writing_ = 0;
  uint64_t last_written_ = 0;
  Time updated_at_;
  std::deque<std::pair<Time, File>> cached_;  // written then, but only to the page cache
  Dot reading_;
  Dot loaded_end_;
  std::shared_ptr<const DecodedRun> loaded_;  // until the next drive()

  // Last, because their threads use the constants above.
  std::future<Outcome> update_;
  std::future<std::shared_ptr<const DecodedRun>> read_;
  std::future<void> write_back_;
};

}  // namespace capstan
