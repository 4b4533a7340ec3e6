#include "server/replication/transfer/rebuild_buckets.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "lmdb-store/keyspace/read_ahead.h"

namespace capstan {

using lmdb_store::Keyspace;
using lmdb_store::LostKeys;
using namespace rebuild_wire;

namespace {

constexpr uint64_t kBatchKeys = 2048;
constexpr uint64_t kScanKeys = 256;

}  // namespace

std::vector<MerkleLeaf> transfer_leaves(Keyspace& keyspace, TransferSide side) {
  keyspace.applier().finish_all();
  std::vector<MerkleLeaf> leaves = keyspace.slots().merkle_leaves();
  for (const MerkleBucket bucket : keyspace.lost().buckets()) leaves.push_back({bucket, static_cast<uint64_t>(side)});
  return leaves;
}

std::optional<uint64_t> derive_lost_digest(Keyspace& keyspace, MerkleBucket bucket, const LostKeys& source_lost) {
  const lmdb_store::SortKeyRange whole = lmdb_store::SortKeyRange::of_bucket(bucket);
  std::optional<uint64_t> digest = source_lost.digest(bucket);
  if (!digest) return std::nullopt;
  LostKeys only_here, only_there;
  only_here.merge(keyspace.lost(), {bucket});
  only_there.merge(source_lost, {bucket});
  for (const auto& range : source_lost.ranges(whole)) only_here.remove(range);
  for (const auto& range : keyspace.lost().ranges(whole)) only_there.remove(range);
  if (!only_here.empty()) return std::nullopt;
  for (const auto& range : only_there.ranges()) *digest -= keyspace.damage().range_digest(range);
  return digest;
}

RebuildBuckets::RebuildBuckets(Keyspace& keyspace, std::span<const MerkleBucket> differing, bool rewound, Scope scope)
    : keyspace_(keyspace), rewound_(rewound), scope_(scope), wanted_(kMerkleBuckets) {
  for (const MerkleBucket bucket : differing) {
    wanted_[bucket] = true;
    if (scope == Scope::kAllKeys) keyspace_.applier().set_stale(bucket, true);
  }
}

uint64_t RebuildBuckets::scan(Range range, uint64_t count, int64_t now_ms, Visit visit) {
  const Database database = lmdb_store::sort_key_database(range.first);
  const lmdb_store::SlotStatistic content = keyspace_.slots().at(database, lmdb_store::sort_key_slot(range.first));
  if (content.empty()) return range.last + 1;
  Cursor at{database, lmdb_store::scan_position(range.first)};
  const uint64_t step = std::min({content.keys + 1, range.last - range.first + 1, kScanKeys});
  for (uint64_t scanned = 0; scanned < count; scanned += step) {
    std::vector<lmdb_store::ScannedKey> keys;
    keyspace_.scanner().scan(database, at.position, step, now_ms, keys, at.position);
    work_ += step;
    for (const lmdb_store::ScannedKey& key : keys) {
      const uint64_t sort_key = sort_key_of(database, key.name);
      if (range.first <= sort_key && sort_key <= range.last) visit(database, key);
    }
    if (at.position == 0 || at.sort_key() > range.last) return range.last + 1;
  }
  return at.sort_key();
}

// ---- planning

void RebuildBuckets::end_batch() {
  for (const auto& [sort_key, difference] : std::exchange(erased_, {})) changed_keys_ += difference != 0 ? 1 : 0;
  batches_.pop_front();
  emptied_ = {};
}

bool RebuildBuckets::plan_batch() {
  constexpr size_t kBatchBuckets = 1024;
  Batch batch;
  const uint64_t start = planned_;
  for (work_ = 0; next_ < kMerkleBuckets && work_ < kBatchKeys && batch.buckets.size() < kBatchBuckets;) {
    if (wanted_[next_] || rewound_) {
      const Range whole = Range::of_bucket(next_), rest{std::max(planned_, whole.first), whole.last};
      planned_ = wanted_[next_] ? add_to_batch(rest, batch) : inspect(rest);
      if (planned_ <= whole.last) continue;
    }
    ++next_;
  }
  if (batch.buckets.empty() && is_planned()) return false;
  std::vector<Range> ranges = bucket_ranges(batch.buckets, {start, batch.end - 1});
  if (rewound_) ranges.push_back({planned_, UINT64_MAX});  // the next batch inspects these
  fetch_.start(keyspace_.fetcher(), read_ahead_ranges(keyspace_, std::move(ranges), {.keys = 2 * kBatchKeys}));
  batches_.push_back(std::move(batch));
  return true;
}

std::vector<lmdb_store::SortKeyRange> bucket_ranges(std::span<const MerkleBucket> buckets,
                                                    lmdb_store::SortKeyRange within) {
  std::vector<lmdb_store::SortKeyRange> ranges;
  for (const MerkleBucket bucket : buckets) {
    const auto whole = lmdb_store::SortKeyRange::of_bucket(bucket);
    if (whole.last < within.first || whole.first > within.last) continue;
    if (ranges.empty() || ranges.back().last + 1 != whole.first)
      ranges.push_back({std::max(whole.first, within.first)});
    ranges.back().last = std::min(whole.last, within.last);
  }
  return ranges;
}

// A batch holds few enough of the old keys to erase them in one turn.
uint64_t RebuildBuckets::add_to_batch(Range rest, Batch& batch) {
  if (batch.buckets.empty())
    batch.from = Cursor{bucket_database(next_), lmdb_store::scan_position(rest.first)}.encode();
  batch.buckets.push_back(next_);
  const uint64_t keys = keyspace_.slots().at(bucket_database(next_), bucket_slot(next_)).keys;
  work_ += keys;
  batch.end = keys <= kBatchKeys ? rest.last + 1 : scan(rest, kBatchKeys, lmdb_store::kEverything, [](auto&&...) {});
  return batch.end;
}

uint64_t RebuildBuckets::inspect(Range rest) {
  // At time 0 no key has expired.
  const uint64_t reached = scan(rest, 1, 0, [this](Database database, const lmdb_store::ScannedKey& key) {
    if (key.kind != ElementKind::kString && is_ahead(database, key.name)) wanted_[next_] = true;
  });
  if (!wanted_[next_]) return reached;
  keyspace_.applier().set_stale(next_, true);
  return 0;
}

// A collection remembers the last records that changed it, and recovery skips those. One that names records beyond the
// clock must be replaced even though its elements equal the source's, because these records will be applied again.
bool RebuildBuckets::is_ahead(Database database, std::string_view key) {
  const lmdb_store::FoundRow found = keyspace_.rows().find(database, key, hash64(key), true);
  lmdb_store::CollectionForm form;
  return found.row != nullptr && parse_collection_form(found.row->payload(), form) &&
         !form.covered_by(keyspace_.meta().applied(), keyspace_.logs());
}

// ---- replacing

uint64_t RebuildBuckets::usable_digest(Database database, std::string_view key) {
  const uint64_t digest = keyspace_.reader().key_digest(database, key);
  return digest != 0 && rewound_ && is_ahead(database, key) ? 0 : digest;
}

void RebuildBuckets::erase(Range range) {
  scan(range, UINT64_MAX, lmdb_store::kEverything, [this](Database database, const lmdb_store::ScannedKey& key) {
    if (kept_ && kept_->first == database && kept_->second == key.name) return;
    erased_[sort_key_of(database, key.name)] += keyspace_.reader().key_digest(database, key.name);
    keyspace_.rebuilder().install(database, key.name, {});
  });
  keyspace_.damage().forget_lost(range);
  emptied_.add(range);
}

// The range lies within one bucket. restored_digest: of the piece's keys in it that this replica has lost.
void RebuildBuckets::sweep(Range range, const LostKeys& source_lost, uint64_t restored_digest) {
  const MerkleBucket bucket = lmdb_store::sort_key_bucket(range.first);
  const Range whole = Range::of_bucket(bucket);
  const bool all = scope_ == Scope::kAllKeys;
  const bool enters = open_.bucket != bucket;
  if (enters) open_ = {.bucket = bucket};
  // Only with kLostKeys is the keyspace's digest current: then no record was skipped, and a write discards it.
  if (enters || !all)
    open_.own_lost_digest = keyspace_.lost().ranges(whole).empty() ? 0 : keyspace_.lost().digest(bucket);
  if (open_.own_lost_digest) *open_.own_lost_digest -= restored_digest;

  const std::vector<Range> own = keyspace_.lost().ranges(range), missing = source_lost.ranges(range);
  LostKeys replaced;
  for (const Range& part : all ? std::vector{range} : own) replaced.add(part);
  for (const Range& part : missing) replaced.remove(part);
  for (const Range& part : replaced.ranges()) erase(part);
  if (all) {
    for (const Range& part : missing) {
      keyspace_.damage().distrust(part);
      open_.distrusted.add(part);
    }
    for (const Range& part : own) open_.distrusted.remove(part);
  } else if (open_.own_lost_digest) {
    keyspace_.damage().set_lost_digest(bucket, *open_.own_lost_digest);
  }
  if (range.last == whole.last) verify_copies(source_lost);
}

// The digest of a bucket's lost keys is a single sum. It proves this replica's copies current if they add up to it,
// either alone or together with the digest of the keys that both sides have lost. Otherwise it is stored, and later
// repairs reduce it until only the copies are left.
void RebuildBuckets::verify_copies(const LostKeys& source_lost) {
  const std::optional<uint64_t> digest = derive_lost_digest(keyspace_, open_.bucket, source_lost);
  if (!digest) return;
  keyspace_.damage().set_lost_digest(open_.bucket, *digest);
  std::vector<Range> copies;
  for (const Range& part : open_.distrusted.ranges()) {
    for (const Range& still_lost : keyspace_.lost().ranges(part)) copies.push_back(still_lost);
  }
  if (open_.own_lost_digest && keyspace_.damage().restore_if_current(copies, *digest - *open_.own_lost_digest))
    keyspace_.damage().set_lost_digest(open_.bucket, *open_.own_lost_digest);
}

void RebuildBuckets::make_way(Piece& piece, const Cursor& next) {
  const LostKeys source_lost = std::exchange(piece.lost, {});
  if (half_copied_) {
    for (const Range& part : source_lost.ranges(*std::exchange(half_copied_, std::nullopt)))
      keyspace_.damage().install_lost(part);
  }
  absl::flat_hash_map<MerkleBucket, uint64_t> restored;
  for (const Piece::Key& key : piece.keys) {
    if (key.flag == kFurtherPart || !keyspace_.lost().contains_key(key.database, key.name)) continue;
    restored[lmdb_store::sort_key_bucket(sort_key_of(key.database, key.name))] +=
        key.flag == kFirstPart ? key.digest : key.state.digest(hash64(key.name));
  }
  std::erase_if(piece.keys, [this](const Piece::Key& key) {
    if (key.flag == kWholeKey) return false;
    const QualifiedKey name{key.database, std::string(key.name)};
    if (key.flag == kFirstPart && usable_digest(key.database, key.name) == key.digest) kept_ = name;
    return kept_ == name;
  });
  const uint64_t end = std::min(batches_.front().end, next.sort_key() + (next.part ? 2 : 0));
  for (const MerkleBucket bucket : batches_.front().buckets) {
    const Range whole = Range::of_bucket(bucket);
    const uint64_t from = std::max(swept_, whole.first), until = std::min(end, whole.last + 1);
    if (from < until) sweep({from, until - 1}, source_lost, restored[bucket]);
  }
  swept_ = std::max(swept_, end);
  keyspace_.applier().set_stale_from(swept_);
  std::erase_if(piece.keys,
                [this](const Piece::Key& key) { return !emptied_.contains(sort_key_of(key.database, key.name)); });
  for (const Piece::Key& key : piece.keys) count_change(key);
  if (next.part && !piece.keys.empty() && piece.keys.back().database == next.database &&
      piece.keys.back().name == next.part->key) {
    const uint64_t sort_key = sort_key_of(next.database, next.part->key);
    half_copied_ = Range{sort_key, sort_key};
  }
}

void RebuildBuckets::count_change(const Piece::Key& key) {
  const auto erased = erased_.find(sort_key_of(key.database, key.name));
  if (erased != erased_.end()) {
    erased->second -= key.state.digest(hash64(key.name));
  } else if (key.flag != kFurtherPart) {
    ++changed_keys_;
  }
}

}  // namespace capstan
