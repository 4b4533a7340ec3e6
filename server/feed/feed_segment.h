// One file of a change log (lmdb-store/FORMAT.md, "Change feed"). Bytes that could not be written stay in memory, where
// they can still be read.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "lmdb-store/io/file.h"
#include "quorum/model/clock.h"

namespace capstan::backup {

// A place in a change log.
struct LogPoint {
  Clock clock;            // covers exactly the transactions before it
  int64_t newest_ms = 0;  // the latest time among the last few of them
};

class FeedSegment {
 public:
  struct Block {
    LogPoint start;
    uint64_t offset = 0;
  };

  // A new segment. Its file is created by the first write().
  FeedSegment(lmdb_store::FileSystem& files, std::string path, LogPoint start, int64_t now_ms);
  // Reads only the header. Returns nullopt if that is damaged or of a later version.
  static std::optional<FeedSegment> open(lmdb_store::FileSystem& files, const std::string& path);

  const std::string& path() const { return path_; }
  const LogPoint& start() const { return start_; }
  int64_t created_ms() const { return created_ms_; }
  uint64_t bytes() const { return written_ + unwritten_.size(); }
  uint64_t unwritten_bytes() const { return unwritten_.size(); }

  void add_block(LogPoint start, std::string_view transactions);
  Result<> write();
  // Releases the file descriptor.
  void close() { file_.reset(); }
  // Whether anything was written since the last call.
  bool take_unsynced() { return std::exchange(unsynced_, false); }

  // Lists the blocks of an opened segment up to `end`, and ignores any later ones. Returns nullopt if it does not get
  // there.
  std::optional<LogPoint> index(const Clock& end);
  bool indexed() const { return indexed_; }
  const std::vector<Block>& blocks() const { return blocks_; }
  // Returns false if the block is damaged.
  bool read(uint64_t offset, std::string& content);

 private:
  FeedSegment(lmdb_store::FileSystem& files, std::string path) : files_(&files), path_(std::move(path)) {}
  void append(std::string_view content);
  uint64_t checksum(uint64_t offset, std::string_view content) const;
  bool read_bytes(uint64_t offset, uint64_t size, std::string& bytes);

  lmdb_store::FileSystem* files_;
  std::string path_;
  std::unique_ptr<lmdb_store::File> file_;
  LogPoint start_;
  int64_t created_ms_ = 0;
  uint64_t seed_ = 0;  // of the checksums after the header
  uint64_t header_end_ = 0;
  uint64_t written_ = 0;
  std::string unwritten_;
  std::vector<Block> blocks_;
  bool indexed_ = false;
  bool unsynced_ = false;
};

}  // namespace capstan::backup
