#include "lmdb-store/backend/store.h"

#include <utility>

#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/io/disk.h"

namespace capstan::lmdb_store {

Store::Store(std::string directory, std::shared_ptr<Disk> disk)
    : directory_(std::move(directory)), disk_(disk ? std::move(disk) : std::make_shared<Disk>(posix_file_system())) {}

Error Store::unusable(const std::string& why) const {
  return {ErrorCode::kCorrupt, data_path() + " cannot be used: " + why +
                                   ". Restore a single node's data directory from a backup. A node of a cluster can "
                                   "start with an empty directory, and copies its data from the other replicas"};
}

DiskPacer& Store::pacer() const { return disk_->pacer; }

DiskSpace Store::measure_space() {
  DiskSpace space = disk_->budget.measure(directory_);
  if (const Result<StoreStatistics> sizes = statistics()) space.reusable_bytes = sizes->reusable_bytes();
  return space;
}

Result<DiskClaim> Store::claim_space(DiskUse use, uint64_t bytes) {
  Result<DiskClaim> claim = disk_->budget.claim(directory_, use, bytes);
  if (claim) return claim;
  return Error{claim.error().code, "rewriting " + data_path() + ' ' + claim.error().message};
}

Result<std::unique_ptr<StoreRewrite>> Store::begin_salvage(std::optional<uint64_t> estimated_bytes) {
  const Result<StoreStatistics> sizes = statistics();
  if (!sizes) return sizes.error();
  // The counts of a damaged file may be wrong.
  const uint64_t bytes = std::min(sizes->used_bytes, sizes->file_bytes);
  Result<DiskClaim> claim = claim_space(DiskUse::kRequired, space_for_copy(bytes));
  if (!claim && estimated_bytes) claim = claim_space(DiskUse::kShrinking, *estimated_bytes);
  if (!claim) return claim.error();
  return begin_rewrite(std::move(*claim));
}

}  // namespace capstan::lmdb_store
