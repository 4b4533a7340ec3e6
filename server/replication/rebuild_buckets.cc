#include "server/replication/rebuild_buckets.h"

#include <algorithm>

#include "base/hash.h"

namespace capstan {

using lmdb_store::Keyspace;

std::vector<MerkleLeaf> transfer_leaves(const Keyspace& keyspace, TransferSide side) {
  std::vector<MerkleLeaf> leaves = keyspace.slots().merkle_leaves();
  for (const MerkleBucket bucket : keyspace.lost().buckets()) leaves.push_back({bucket, static_cast<uint64_t>(side)});
  return leaves;
}

RebuildBuckets::RebuildBuckets(Keyspace& keyspace, std::span<const MerkleBucket> differing, bool rewound)
    : keyspace_(keyspace), rewound_(rewound) {
  for (const MerkleBucket bucket : differing) keyspace_.set_stale(bucket, true);
}

void RebuildBuckets::next_batch() {
  constexpr size_t kBatchKeys = 2048;
  constexpr size_t kBatchBuckets = 1024;
  if (!batch_.empty()) {
    absl::erase_if(erased_, [this](const auto& entry) {
      const bool fetched = entry.first.first <= batch_.back();
      if (fetched && entry.second != 0) ++changed_keys_;
      return fetched;
    });
    batch_.clear();
  }
  for (work_ = 0; next_ < kMerkleBuckets && work_ < kBatchKeys && batch_.size() < kBatchBuckets;) {
    const bool finished = keyspace_.stale(next_) ? erase_some() : !rewound_ || inspect_some();
    if (!finished) continue;
    ++next_;
    position_ = 0;
  }
}

bool RebuildBuckets::scan_some(int64_t now_ms, std::vector<Keyspace::ScannedKey>& keys) {
  constexpr uint64_t kScanKeys = 256;
  const Slot slot = bucket_slot(next_);
  const lmdb_store::SlotStatistic content = keyspace_.slots().at(bucket_database(next_), slot);
  if (content.empty()) return true;
  const size_t count = std::min(content.keys + 1, kScanKeys);
  work_ += count;
  keyspace_.scan(bucket_database(next_), std::max(position_, slot_position(slot)), count, now_ms, keys, position_);
  std::erase_if(keys, [slot](const Keyspace::ScannedKey& key) { return slot_of(key.name) != slot; });
  return position_ == 0 || position_ >= slot_position(slot + 1u);
}

bool RebuildBuckets::erase_some() {
  std::vector<Keyspace::ScannedKey> keys;
  const bool finished = scan_some(Keyspace::kEverything, keys);
  for (const Keyspace::ScannedKey& key : keys) {
    erased_[{next_, hash64(key.name)}] = keyspace_.key_digest(bucket_database(next_), key.name);
    keyspace_.install(bucket_database(next_), key.name, {});
  }
  if (!finished) return false;
  keyspace_.set_stale(next_, false);
  keyspace_.forget_lost(lmdb_store::SortKeyRange::of_bucket(next_));
  batch_.push_back(next_);
  return true;
}

// A collection remembers the last records that changed it, and recovery skips those. One that names records beyond the
// clock must be replaced even though its elements equal the source's, because these records will be applied again.
bool RebuildBuckets::inspect_some() {
  std::vector<Keyspace::ScannedKey> keys;
  const bool finished = scan_some(0, keys);  // at time 0 no key has expired
  const auto ahead = [this](const Keyspace::ScannedKey& key) {
    if (key.kind == ElementKind::kString) return false;
    const Keyspace::Found found = keyspace_.find(bucket_database(next_), key.name, hash64(key.name), true);
    lmdb_store::CollectionForm form;
    return found.row != nullptr && parse_collection_form(found.row->payload(), form) &&
           !form.covered_by(keyspace_.applied(), keyspace_.logs());
  };
  if (std::none_of(keys.begin(), keys.end(), ahead)) return finished;
  keyspace_.set_stale(next_, true);
  position_ = 0;
  return false;
}

void RebuildBuckets::note_installed(const QualifiedKey& key, const KeyState& part, bool continued) {
  const uint64_t hash = hash64(key.second);
  const auto erased = erased_.find(std::pair(merkle_bucket(key.first, slot_of(key.second)), hash));
  if (erased != erased_.end()) {
    erased->second -= part.digest(hash);
  } else if (!continued) {
    ++changed_keys_;
  }
}

}  // namespace capstan
