// The rules for a volume's free space (docs/internals/storage.md, "Floors of free space"). Each use of the disk has a
// floor: the space that it must leave free. So optional work stops first, and deleting still works when the server has
// filled the disk.
#pragma once

#include <cstdint>

namespace capstan::lmdb_store {

// From the highest floor to the lowest. disk_space.cc has the table.
enum class DiskUse : uint8_t {
  kLogHistory,
  kSpareSegments,
  kMerge,          // a flush into a new file
  kOptionalCopy,   // a compaction that only restores order, or the file that is kept during a state transfer
  kNewData,        // commands that may add data
  kGrowth,         // commands such as EXPIRE and XREADGROUP, once kNewData is refused
  kCommittedCopy,  // the rest of a large COPY or stored result, which a DEL can cancel
  kStagedCopy,     // the elements of a large COPY or stored result, before it commits
  kLargeWrite,     // the flush of one write with many keys, or the staged elements of a large removal
  kEarlyChunks,    // a large string that is flushed in several transactions
  kShrinking,      // a compaction that frees space
  kLargeEntry,     // of the journal
  kRequired,       // committed records, deletions, a salvage, and what the operator orders
};

// One measurement. The defaults describe a disk without limits.
struct DiskSpace {
  uint64_t free_bytes = INT64_MAX;
  uint64_t reserve_bytes = 0;
  uint64_t reusable_bytes = 0;  // free pages in the data files that the asker can write to
  uint64_t claimed_bytes = 0;   // that running rewrites have still to write

  uint64_t floor(DiskUse use) const;
  // The bytes that this use may take.
  uint64_t room(DiskUse use) const;
  // The free space that would have to be added before this use may take `bytes`.
  uint64_t missing(DiskUse use, uint64_t bytes) const;
  bool allows(DiskUse use, uint64_t bytes = 0) const { return missing(use, bytes) == 0; }

 private:
  uint64_t usable_bytes(DiskUse use) const;
};

// A worker's part of the free space. Journals and flushes have the floor of kRequired, so they are kept from using up
// the reserve by limits on what is unflushed. Writes wait at these limits; they are not refused.
struct DiskShare : DiskSpace {
  bool in_reserve = false;              // kNewData is refused
  uint64_t journal_bytes = UINT64_MAX;  // unflushed
  uint64_t dirty_bytes = UINT64_MAX;  // per shard: of unflushed rows, and of the pages that one LMDB transaction copies
  uint64_t shards = 1;                // on the volume

  // Without a reserve, there are no limits.
  static DiskShare of(const DiskSpace& space, uint64_t workers, uint64_t shards);
  // Of a key that is copied from another shard. It is stored at once, twice in the journal and up to twice in the file.
  uint64_t max_copy_bytes() const { return journal_bytes / 2; }
  // What one shard's flushes may spend on splitting pages, given the free pages of its file.
  uint64_t bytes_for_splits(uint64_t own_reusable_bytes) const {
    return (free_bytes / shards + own_reusable_bytes) / 2;
  }
};

}  // namespace capstan::lmdb_store
