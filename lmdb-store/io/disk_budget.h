// The owner of a node's free disk space. It measures the volume, and grants claims by the rules of disk_space.h. Any
// thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <string>

#include "base/result.h"
#include "lmdb-store/io/disk_space.h"
#include "lmdb-store/io/file.h"

namespace capstan::lmdb_store {

class DiskBudget;

// The space for a file that is being written. Other optional work cannot claim it, but clients' writes go first, so the
// holder has to check that it is still there. One thread at a time uses a claim, and its budget outlives it.
class DiskClaim {
 public:
  // Claims nothing and never fails.
  DiskClaim() = default;
  DiskClaim(DiskClaim&& other) noexcept { swap(other); }
  DiskClaim& operator=(DiskClaim&& other) noexcept;
  DiskClaim(const DiskClaim&) = delete;
  DiskClaim& operator=(const DiskClaim&) = delete;
  ~DiskClaim();

  // Takes the file's size so far. kFull: the free space has fallen below the floor, so the holder must give up.
  Result<> note_written(uint64_t bytes);
  // How much the holder may write before it calls note_written() again. The steps shrink as the disk fills, so that the
  // last one does not take the space below the floor, which journals and flushes need.
  uint64_t max_step_bytes() const;

 private:
  friend class DiskBudget;
  void swap(DiskClaim& other) noexcept;

  DiskBudget* budget_ = nullptr;
  std::string path_;
  uint64_t floor_bytes_ = 0;
  uint64_t free_bytes_ = UINT64_MAX;  // at the last measurement
  uint64_t total_bytes_ = 0;
  uint64_t unwritten_bytes_ = 0;
};

class DiskBudget {
 public:
  explicit DiskBudget(FileSystem& files) : files_(files) {}

  // At most a fifth of the volume counts.
  void set_reserve(uint64_t bytes) { reserve_bytes_ = bytes; }
  // Of the volume that holds the path. If that cannot be asked, it has no limits.
  DiskSpace measure(const std::string& path) const;
  // kFull: the message says how much free space the claim needs.
  Result<DiskClaim> claim(const std::string& path, DiskUse use, uint64_t bytes);

 private:
  friend class DiskClaim;

  FileSystem& files_;
  std::atomic<uint64_t> reserve_bytes_{0};
  std::atomic<uint64_t> claimed_bytes_{0};
  std::mutex one_claim_;
};

}  // namespace capstan::lmdb_store
