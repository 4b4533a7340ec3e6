#include "lmdb-store/io/disk_space.h"

#include <algorithm>
#include <array>
#include <cstddef>

namespace capstan::lmdb_store {
namespace {

enum class FreePages : uint8_t {
  kIgnored,
  // Deleting keys frees pages but does not shrink the file. So the pages replace most of the reserve.
  kReplaceReserve,
  kCountAsFree,
};

// The floor is a share of the reserve plus `extra_mib`, and at least `least_mib`.
struct FloorRule {
  DiskUse use;
  double reserves = 0;
  uint64_t extra_mib = 0;
  uint64_t least_mib = 0;
  FreePages free_pages = FreePages::kIgnored;
  bool yields_to_claims = false;
};

// The part of the reserve that free pages cannot replace, because journals and other shards need it.
uint64_t bytes_for_journals(uint64_t reserve) {
  constexpr uint64_t kSmallSegmentsBytes = 3 << 20;
  return std::max(reserve / 8, std::min(reserve / 4, kSmallSegmentsBytes));
}

// Writes resume after deletions only if that part is free, so the floors of clients' writes lie well above it. The
// extra space of staged elements is for their last record, and for the pages that applying them copies.
constexpr std::array kFloorRules{
    FloorRule{.use = DiskUse::kLogHistory, .reserves = 4, .least_mib = 64, .yields_to_claims = true},
    FloorRule{.use = DiskUse::kSpareSegments, .reserves = 4},
    FloorRule{.use = DiskUse::kMerge, .reserves = 2, .least_mib = 32, .yields_to_claims = true},
    FloorRule{.use = DiskUse::kOptionalCopy, .reserves = 1, .yields_to_claims = true},
    FloorRule{.use = DiskUse::kNewData, .reserves = 1, .free_pages = FreePages::kReplaceReserve},
    FloorRule{.use = DiskUse::kGrowth, .reserves = 0.5},
    FloorRule{.use = DiskUse::kCommittedCopy, .reserves = 0.5, .free_pages = FreePages::kReplaceReserve},
    FloorRule{.use = DiskUse::kStagedCopy,
              .reserves = 0.5,
              .extra_mib = 1,
              .least_mib = 3,
              .free_pages = FreePages::kCountAsFree},
    FloorRule{.use = DiskUse::kLargeWrite, .reserves = 0.25, .extra_mib = 3, .free_pages = FreePages::kCountAsFree},
    FloorRule{.use = DiskUse::kEarlyChunks, .least_mib = 16, .free_pages = FreePages::kCountAsFree},
    FloorRule{.use = DiskUse::kShrinking, .reserves = 0.25, .least_mib = 2},
    FloorRule{.use = DiskUse::kLargeEntry, .least_mib = 4},
    FloorRule{.use = DiskUse::kRequired},
};

constexpr const FloorRule& floor_rule(DiskUse use) { return kFloorRules[static_cast<size_t>(use)]; }

static_assert(kFloorRules.size() == static_cast<size_t>(DiskUse::kRequired) + 1);
static_assert(std::ranges::all_of(kFloorRules, [](const FloorRule& rule) { return &floor_rule(rule.use) == &rule; }));

}  // namespace

uint64_t DiskSpace::floor(DiskUse use) const {
  const FloorRule& rule = floor_rule(use);
  uint64_t reserve = reserve_bytes;
  if (rule.free_pages == FreePages::kReplaceReserve)
    reserve -= std::min(reusable_bytes / 2, reserve - bytes_for_journals(reserve));
  // Where other programs have used the reserve, the rest is divided in the same way.
  if (rule.free_pages == FreePages::kCountAsFree) reserve = std::min(reserve, usable_bytes(use));
  const auto share = static_cast<uint64_t>(rule.reserves * static_cast<double>(reserve));
  const uint64_t bytes = std::max(share + (rule.extra_mib << 20), rule.least_mib << 20);
  // However little is free, a compaction that would end the shortage may use most of it.
  return use == DiskUse::kShrinking ? std::min(bytes, free_bytes / 4) : bytes;
}

uint64_t DiskSpace::usable_bytes(DiskUse use) const {
  const FloorRule& rule = floor_rule(use);
  if (rule.free_pages == FreePages::kCountAsFree) return free_bytes + reusable_bytes;
  return rule.yields_to_claims ? free_bytes - std::min(free_bytes, claimed_bytes) : free_bytes;
}

uint64_t DiskSpace::room(DiskUse use) const {
  const uint64_t usable = usable_bytes(use);
  return usable - std::min(usable, floor(use));
}

uint64_t DiskSpace::missing(DiskUse use, uint64_t bytes) const {
  const uint64_t needed = floor(use) + bytes;
  return needed - std::min(needed, usable_bytes(use));
}

DiskShare DiskShare::of(const DiskSpace& space, uint64_t workers, uint64_t shards) {
  constexpr uint64_t kLeastBytes = 128 << 10;
  if (space.reserve_bytes == 0) return {};
  const uint64_t journal_bytes = std::max(space.free_bytes / 4 / workers, kLeastBytes);
  const uint64_t dirty_bytes = std::max(space.free_bytes / 16 / shards, kLeastBytes);
  return {space, !space.allows(DiskUse::kNewData), journal_bytes, dirty_bytes, shards};
}

}  // namespace capstan::lmdb_store
