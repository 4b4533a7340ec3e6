// A replica's transactions on disk, in the order in which it applied them. Belongs to the shard's worker.
//
// The log is durable only up to its last checkpoint. A start drops what follows, and the journal's replay appends it
// again.
#pragma once

#include <absl/functional/function_ref.h>

#include <deque>
#include <functional>
#include <string>

#include "formats/feed/changes.h"
#include "server/feed/feed_segment.h"

namespace capstan::backup {

class ChangeLog {
 public:
  // Gets whole transactions, and the point before them. Returns whether it wants more.
  using Visitor = absl::FunctionRef<bool(const LogPoint& start, std::string_view transactions)>;
  enum class Visited : uint8_t { kPart, kAll, kMissing };

  // Keeps the stored log if one of its checkpoints is `clock`, and deletes it otherwise. Then end() is `clock`.
  ChangeLog(lmdb_store::FileSystem& files, const std::string& shard_directory, const Clock& clock, int64_t now_ms);
  const std::string& shard_directory() const { return shard_directory_; }

  bool recording() const { return !segments_.empty(); }
  // Whether turn() has anything to do.
  bool in_use() const { return recording() || !obsolete_.empty(); }
  const Clock& end() const { return end_; }
  uint64_t bytes() const { return recording() ? full_bytes_ + segments_.back().bytes() + block_.size() : 0; }
  // Of the transactions that are not in a file yet. While writes fail, it counts only the last segment's.
  uint64_t memory_bytes() const { return block_.capacity() + (recording() ? segments_.back().unwritten_bytes() : 0); }

  // Drops all transactions and stops recording. end() becomes `clock`.
  void clear(const Clock& clock);
  // Starts recording at end(), or changes the size to keep.
  void record(uint64_t max_bytes, int64_t now_ms);
  // Precondition: recording().
  void append(const Transaction& transaction, int64_t now_ms);
  // Drops the oldest segments: those beyond the size, and those that were full before this time.
  void trim(int64_t before_ms);
  // Deletes one dropped file, and repeats failed writes.
  void turn(int64_t now_ms);
  // Writes everything. Returns the function that makes it durable, which any thread may call; it may be empty.
  std::function<void()> checkpoint(int64_t now_ms);

  // Visits the log from the last block whose start `reader` covers.
  Visited visit(const Clock& reader, Visitor visitor);

 private:
  void recover(const Clock& clock, int64_t now_ms);
  void add_segment(int64_t now_ms);
  void end_block(int64_t now_ms);
  void write(int64_t now_ms);
  Result<> write_segments();
  void drop_oldest();
  void delete_obsolete_file();
  Visited visit_segment(size_t index, const Clock* reader, Visitor visitor);

  lmdb_store::FileSystem& files_;
  const std::string shard_directory_;
  const std::string directory_;
  std::deque<FeedSegment> segments_;
  std::deque<std::string> obsolete_;  // paths
  uint64_t next_number_ = 1;
  uint64_t max_bytes_ = UINT64_MAX;
  uint64_t full_bytes_ = 0;     // of all segments but the last
  uint64_t largest_bytes_ = 0;  // among those
  // The transactions after the last segment's blocks.
  LogPoint block_start_;
  std::string block_;
  int64_t block_newest_ms_ = 0;
  Clock end_;
  bool new_files_ = false;    // since the last checkpoint
  int64_t failed_at_ms_ = 0;  // 0: the last write succeeded
};

}  // namespace capstan::backup
