#include "lmdb-store/io/disk_budget.h"

#include <algorithm>
#include <optional>
#include <utility>

namespace capstan::lmdb_store {

DiskClaim& DiskClaim::operator=(DiskClaim&& other) noexcept {
  DiskClaim taken(std::move(other));
  swap(taken);
  return *this;
}

DiskClaim::~DiskClaim() {
  if (budget_ != nullptr) budget_->claimed_bytes_ -= unwritten_bytes_;
}

void DiskClaim::swap(DiskClaim& other) noexcept {
  std::swap(budget_, other.budget_);
  path_.swap(other.path_);
  std::swap(floor_bytes_, other.floor_bytes_);
  std::swap(free_bytes_, other.free_bytes_);
  std::swap(total_bytes_, other.total_bytes_);
  std::swap(unwritten_bytes_, other.unwritten_bytes_);
}

Result<> DiskClaim::note_written(uint64_t bytes) {
  if (budget_ == nullptr) return {};
  const uint64_t unwritten = std::min(unwritten_bytes_, total_bytes_ - std::min(total_bytes_, bytes));
  budget_->claimed_bytes_ -= std::exchange(unwritten_bytes_, unwritten) - unwritten;
  free_bytes_ = budget_->measure(path_).free_bytes;
  if (free_bytes_ >= floor_bytes_) return {};
  return Error{ErrorCode::kFull, "the new file has outgrown the free disk space"};
}

uint64_t DiskClaim::max_step_bytes() const {
  constexpr uint64_t kLeastStepBytes = 64 << 10;
  return std::max(free_bytes_ / 16, kLeastStepBytes);
}

DiskSpace DiskBudget::measure(const std::string& path) const {
  const std::optional<VolumeSize> volume = files_.volume_size(path);
  if (!volume) return {};
  return {.free_bytes = std::min<uint64_t>(volume->free_bytes, INT64_MAX),
          .reserve_bytes = std::min(reserve_bytes_.load(), volume->total_bytes / 5),
          .claimed_bytes = claimed_bytes_};
}

Result<DiskClaim> DiskBudget::claim(const std::string& path, DiskUse use, uint64_t bytes) {
  const std::lock_guard lock(one_claim_);
  const DiskSpace space = measure(path);
  if (const uint64_t missing = space.missing(use, bytes); missing > 0) {
    const uint64_t needed_mib = ((space.free_bytes + missing) >> 20) + 1;
    return Error{ErrorCode::kFull, "needs " + std::to_string(needed_mib) + " MiB of free disk space"};
  }
  DiskClaim granted;
  granted.budget_ = this;
  granted.path_ = path;
  granted.floor_bytes_ = space.floor(use);
  granted.free_bytes_ = space.free_bytes;
  granted.total_bytes_ = granted.unwritten_bytes_ = bytes;
  claimed_bytes_ += bytes;
  return granted;
}

}  // namespace capstan::lmdb_store
