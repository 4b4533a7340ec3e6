// The buckets that a partial state transfer (rebuild.h) has to replace. Empties them a slice at a time, hands them out
// in batches to be fetched, and counts the keys that come back different.
//
// Until a bucket is emptied it is *stale*, and records skip it. A digest covers only the number of a version's last
// amendment, so an increment applied to an outdated counter would give a wrong value the right digest, and a transfer
// that restarts after a crash would keep it.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <span>
#include <vector>

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

class RebuildBuckets {
 public:
  // Precondition: keyspace.rebuilding(). rewound: rows may have seen records beyond the keyspace's new clock.
  RebuildBuckets(lmdb_store::Keyspace& keyspace, std::span<const MerkleBucket> differing, bool rewound);

  // Ends the current batch and prepares the next with a bounded amount of work. It may be empty although !done().
  void next_batch();
  const std::vector<MerkleBucket>& batch() const { return batch_; }
  bool done() const { return batch_.empty() && next_ == kMerkleBuckets; }

  // A key of the batch, or with `continued` a further part of it, was installed.
  void note_installed(const QualifiedKey& key, const KeyState& part, bool continued);
  // The keys that were added, removed or changed by the batches that have ended.
  uint64_t changed_keys() const { return changed_keys_; }

 private:
  // Each handles some keys of the bucket next_, and returns whether the bucket is finished.
  bool erase_some();
  bool inspect_some();
  bool scan_some(int64_t now_ms, std::vector<lmdb_store::Keyspace::ScannedKey>& keys);

  lmdb_store::Keyspace& keyspace_;
  const bool rewound_;
  MerkleBucket next_ = 0;
  uint64_t position_ = 0;  // of the scan inside next_; 0: its start
  size_t work_ = 0;        // keys scanned for this batch
  std::vector<MerkleBucket> batch_;
  // By bucket and key hash: the digest of an erased key, less the digests of its installed parts.
  absl::flat_hash_map<std::pair<MerkleBucket, uint64_t>, uint64_t> erased_;
  uint64_t changed_keys_ = 0;
};

// The leaves that a transfer compares. A bucket with lost keys differs from every bucket of the other side.
enum class TransferSide : uint8_t { kSource = 1, kTarget = 2 };
std::vector<MerkleLeaf> transfer_leaves(const lmdb_store::Keyspace& keyspace, TransferSide side);

// The position at which Keyspace::scan() enters a slot.
constexpr uint64_t slot_position(unsigned slot) { return uint64_t{slot} << (lmdb_store::kSortHashBits - 1); }

}  // namespace capstan
