#include "lmdb-store/keyspace/record_applier.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"

namespace capstan::lmdb_store {

[[gnu::always_inline]] inline void RecordApplier::apply_as(const Record& record, const RecordHead& head,
                                                           Replay replay) {
  if (!record.clears.empty()) [[unlikely]]
    apply_clears(record, head.context);
  if (history_ != nullptr || !stale_.empty()) [[unlikely]] {
    apply_watched(record, head, replay);
  } else {
    for (const KeyEffect& effect : record.keys) apply_key(effect, head, replay);
  }
  meta_.note_applied(record.dot, record.hlc);
}

void RecordApplier::apply(const Record& record, Replay replay) {
  if (record.evaluated) [[unlikely]]
    return apply_as_evaluated(record, replay);
  apply_as(record, {record.dot, record.hlc, record.context}, replay);
}

[[gnu::noinline]] void RecordApplier::apply_as_evaluated(const Record& record, Replay replay) {
  Clock seen = record.context;
  record.limit_to_seen(seen);
  apply_as(record, {record.dot, record.version_timestamp(), seen}, replay);
}

void RecordApplier::apply_clears(const Record& record, const Clock& context) {
  // If the context covers every version, no key survives, and LMDB need not be read.
  if (context.covers(meta_.applied())) {
    clearer_.drop(record.clears);
    ++clears_;
  } else {
    for (const Database database : record.clears) clearer_.remove_covered(database, context);
    clears_ += record.clears.size();
  }
  if (history_ != nullptr) history_->invalidate();
}

// Applies a record's keys during a comparison or a partial rebuild.
void RecordApplier::apply_watched(const Record& record, const RecordHead& head, Replay replay) {
  for (const KeyEffect& effect : record.keys) {
    const Slot slot = slot_of(effect.key);
    const bool stale = !stale_.empty() && stale_[merkle_bucket(effect.database, slot)];
    if (stale && sort_key(effect.database, slot, hash64(effect.key)) >= stale_from_) continue;
    const uint64_t before = slots_.at(effect.database, slot).digest;
    apply_key(effect, head, replay);
    if (history_ == nullptr) continue;
    history_->add(record.dot, effect.database, effect.key, slots_.at(effect.database, slot).digest - before);
  }
}

void RecordApplier::apply_key(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (replay == Replay::kYes) salvager_.prepare_replay(effect.database, effect.key);
  if (lost_.contains_key(effect.database, effect.key)) [[unlikely]]
    return apply_to_lost(effect, head, replay);
  try {
    join_.apply(effect, head, replay);
  } catch (const DamagedData&) {
    writer_.erase(effect.database, effect.key);
    apply_to_lost(effect, head, replay);
  }
}

// Only an effect that replaces every version can be applied without the key's content. Any other effect leaves an
// unverified copy unchanged.
void RecordApplier::apply_to_lost(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  const SortKeyRange range = SortKeyRange::of_key(effect.database, effect.key);
  if (!effect.remove || !head.context.covers(meta_.applied())) return lost_.add(range);
  writer_.erase(effect.database, effect.key);
  lost_.remove(range);
  join_.apply(effect, head, replay);
}

void RecordApplier::note_all_erased() {
  history_ = nullptr;
  ++clears_;
}

void RecordApplier::set_stale(MerkleBucket bucket, bool stale) {
  CHECK(meta_.rebuilding() && bucket < kMerkleBuckets);
  stale_.resize(kMerkleBuckets);
  stale_[bucket] = stale;
}

void RecordApplier::clear_stale() {
  stale_.clear();
  stale_from_ = 0;
}

}  // namespace capstan::lmdb_store
