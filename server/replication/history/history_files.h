// The files of a shard's log history (log_history.h). Each holds one run of records and never changes, so the names in
// the directory are the index. Nothing is synced: a missing or damaged file is only a gap.
//
// Belongs to the shard's worker. All I/O runs on other threads (history_directory.h).
#pragma once

#include <deque>
#include <future>
#include <memory>

#include "server/replication/history/history_directory.h"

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
  // Waits at most a second for the running I/O.
  ~HistoryFiles();

  // Once per loop iteration: takes the results of I/O, and starts more.
  void drive(Time now);
  // drive() should be called again soon.
  bool is_busy() const { return !is_stalled_ && (update_.valid() || read_.valid() || !queued_.empty()); }
  // Files are still being written, and the disk makes progress.
  bool is_writing() const { return !is_stalled_ && (update_.valid() || !queued_.empty()); }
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
  // The disk space that further files may take.
  uint64_t room_bytes() const { return room_bytes_; }

 private:
  using File = HistoryDirectory::File;
  using Write = HistoryDirectory::Write;
  using Outcome = HistoryDirectory::Outcome;
  using FileIndex = std::map<Dot, File>;  // by `end`

  FileIndex::const_iterator find(const Dot& dot) const;
  void insert(const File& file);
  void remove(FileIndex::const_iterator file);
  void lose(Dot end);
  void adopt(const std::string& name);
  void start_update(Time now);
  void finish_update();
  void finish_read();
  void start_write_back();

  const Options options_;
  const bool has_threads_;
  const std::shared_ptr<HistoryDirectory> directory_;
  FileIndex index_;
  Clock lost_;
  uint64_t bytes_ = 0;
  uint64_t room_bytes_ = UINT64_MAX;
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

  std::future<Outcome> update_;
  std::future<std::shared_ptr<const DecodedRun>> read_;
  std::future<void> write_back_;
};

}  // namespace capstan
