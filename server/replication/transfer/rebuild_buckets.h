// The buckets that a partial state transfer (rebuild.h) has to replace. Hands them out in batches to be fetched, and
// counts the keys that come back different. An old key is erased only when the piece that replaces it has arrived, so
// damage that the source finds on the way costs no intact copy. A key that the source has lost is never erased: it
// stays as an unverified copy (damage_tracker.h) until digests prove it current, or a replacement arrives.
//
// Until then the key is *stale*, and records skip it. A digest covers only the number of a version's last
// amendment, so an increment applied to an outdated counter would give a wrong value the right digest, and a transfer
// that restarts after a crash would keep it.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <deque>
#include <span>
#include <vector>

#include "lmdb-store/keyspace/keyspace.h"
#include "server/replication/transfer/rebuild_wire.h"

namespace capstan {

class RebuildBuckets {
 public:
  // With kLostKeys, the buckets' other keys are current and stay.
  enum class Scope : uint8_t { kAllKeys, kLostKeys };

  // Precondition: keyspace.meta().rebuilding(). rewound: rows may have seen records beyond the keyspace's new clock.
  RebuildBuckets(lmdb_store::Keyspace& keyspace, std::span<const MerkleBucket> differing, bool rewound,
                 Scope scope = Scope::kAllKeys);

  // It may begin and end inside a large bucket, and may be empty.
  struct Batch {
    std::vector<MerkleBucket> buckets;
    std::string from;  // a Cursor
    uint64_t end = 0;  // a sort key; exclusive
  };
  // Adds a batch, with a bounded amount of work. Returns false if none is left.
  bool plan_batch();
  // Those that have not ended. Pieces belong to the first.
  const std::deque<Batch>& batches() const { return batches_; }
  void end_batch();
  // The last batch's old keys are being read, for make_way().
  bool is_fetching() const { return fetch_.is_running(); }
  bool is_planned() const { return next_ == kMerkleBuckets; }

  // Erases the old keys up to `next`, where the piece ends. Leaves in the piece the keys to be installed.
  void make_way(rebuild_wire::Piece& piece, const rebuild_wire::Cursor& next);
  // The keys that were added, removed or changed by the batches that have ended.
  uint64_t changed_keys() const { return changed_keys_; }

 private:
  using Range = lmdb_store::SortKeyRange;
  using Visit = absl::FunctionRef<void(Database, const lmdb_store::ScannedKey&)>;

  // Visits at least `count` keys of a range within one bucket, if it has so many. Returns the sort key to go on from.
  uint64_t scan(Range range, uint64_t count, int64_t now_ms, Visit visit);
  // Each handles some keys at the start of the range, and returns the sort key to go on from.
  uint64_t add_to_batch(Range rest, Batch& batch);
  uint64_t inspect(Range rest);
  bool is_ahead(Database database, std::string_view key);
  // 0 for a key that cannot be kept.
  uint64_t usable_digest(Database database, std::string_view key);
  void sweep(Range range, const lmdb_store::LostKeys& source_lost, uint64_t restored_digest);
  void erase(Range range);
  void verify_copies(const lmdb_store::LostKeys& source_lost);
  void count_change(const rebuild_wire::Piece::Key& key);

  lmdb_store::Keyspace& keyspace_;
  const bool rewound_;
  const Scope scope_;
  std::vector<bool> wanted_;  // by bucket
  MerkleBucket next_ = 0;
  uint64_t planned_ = 0;  // the sort key that plan_batch() has reached
  size_t work_ = 0;       // keys counted for this batch
  std::deque<Batch> batches_ = {Batch()};
  uint64_t swept_ = 0;                // the sort key that make_way() has reached
  lmdb_store::LostKeys emptied_;      // the ranges of the batch that take the source's keys
  std::optional<Range> half_copied_;  // a large collection whose last part has not come
  std::optional<QualifiedKey> kept_;  // one that is equal here, so that its parts are ignored
  // The bucket that is being swept.
  struct OpenBucket {
    MerkleBucket bucket = kMerkleBuckets;
    std::optional<uint64_t> own_lost_digest;  // of this replica's own losses, less the keys that have arrived for them
    lmdb_store::LostKeys distrusted;          // the ranges that only the source has lost
  } open_;
  // By sort key: the digest of an erased key, less the digests of its installed parts.
  absl::flat_hash_map<uint64_t, uint64_t> erased_;
  uint64_t changed_keys_ = 0;
  lmdb_store::PolledFetch fetch_;
};

// The parts of these buckets that lie within the range. Adjacent ones are joined.
std::vector<lmdb_store::SortKeyRange> bucket_ranges(std::span<const MerkleBucket> buckets,
                                                    lmdb_store::SortKeyRange within);

// The digest of what this replica has lost in the bucket, if the source knows that of losses which include these.
// Precondition: the replica's other keys in the source's lost ranges are current.
std::optional<uint64_t> derive_lost_digest(lmdb_store::Keyspace& keyspace, MerkleBucket bucket,
                                           const lmdb_store::LostKeys& source_lost);

// The leaves that a transfer compares. A bucket with lost keys differs from every bucket of the other side.
enum class TransferSide : uint8_t { kSource = 1, kTarget = 2 };
std::vector<MerkleLeaf> transfer_leaves(lmdb_store::Keyspace& keyspace, TransferSide side);

}  // namespace capstan
