// The I/O of HistoryFiles. Its functions block, and run on any thread. A job that hangs may outlive the shard, so jobs
// share the object, and it refers to nothing of the shard.
#pragma once

#include <atomic>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "lmdb-store/io/paced_work.h"
#include "server/process/platform.h"
#include "server/replication/history/record_run.h"

namespace capstan {

class HistoryDirectory {
 public:
  struct File {
    Dot end;
    uint64_t first = 0;
    uint64_t bytes = 0;
    uint64_t sequence = 0;  // counts this start's files
    std::string name() const;
  };
  struct Write {
    File file;
    std::vector<SharedBytes> pieces;
  };
  struct Outcome {
    std::vector<std::string> listed = {};
    std::vector<Dot> failed = {};
    uint64_t room_bytes = UINT64_MAX;  // that further files may take
  };

  // Files of another owner fail their checksums.
  HistoryDirectory(Platform& platform, std::string path, uint64_t owner);

  std::string path(const std::string& name) const { return path_ + '/' + name; }
  Outcome list() const;
  Outcome update(std::vector<Write> writes, const std::vector<std::string>& removals) const;
  // Hands the files' pages to the disk, at the pace of background work.
  void write_back(const std::vector<File>& written) const;
  // Returns nullptr if the file is missing or damaged.
  std::shared_ptr<const DecodedRun> load(const File& file) const;
  // Running jobs begin no further file.
  void cancel() { cancelled_ = true; }

 private:
  uint64_t checksum(const File& file, std::span<const std::string_view> pieces) const;
  bool store(const Write& write) const;

  lmdb_store::FileSystem& files_;
  const std::shared_ptr<lmdb_store::Disk> disk_;
  const std::string path_;
  const uint64_t owner_;
  std::atomic<bool> cancelled_{false};
  const lmdb_store::PacedWork pace_;
};

}  // namespace capstan
