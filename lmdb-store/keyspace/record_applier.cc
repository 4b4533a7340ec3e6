#include "lmdb-store/keyspace/record_applier.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"

namespace capstan::lmdb_store {

constexpr size_t kPrefetchedKeys = 32;

[[gnu::always_inline]] inline void RecordApplier::apply_as(const Record& record, const RecordHead& head,
                                                           Replay replay) {
  if (!record.clears.empty()) [[unlikely]]
    apply_clears(record, head.context);
  if (history_ != nullptr || !stale_.empty()) [[unlikely]] {
    apply_watched(record, head, replay);
  } else if (record.keys.size() > kPrefetchedKeys) [[unlikely]] {
    apply_many(record, head, replay);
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
  finish_all();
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

// Waits for memory once per batch of keys.
[[gnu::noinline]] void RecordApplier::apply_many(const Record& record, const RecordHead& head, Replay replay) {
  const RowTable& table = rows_.key_rows();
  for (size_t first = 0; first < record.keys.size(); first += kPrefetchedKeys) {
    const auto batch = std::span(record.keys).subspan(first, std::min(kPrefetchedKeys, record.keys.size() - first));
    for (const KeyEffect& effect : batch) table.prefetch_entry(hash64(effect.key));
    for (const KeyEffect& effect : batch) table.prefetch_row(hash64(effect.key));
    for (const KeyEffect& effect : batch) apply_key(effect, head, replay);
  }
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

inline void RecordApplier::apply_key(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  finish(effect.database, effect.key);
  effect.packed.count == 0 ? join_key(effect, head, replay) : apply_packed(effect, head, replay);
}

// It leaves out the packed elements.
void RecordApplier::join_key(const KeyEffect& effect, const RecordHead& head, Replay replay) {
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

// ---- deferred elements

// A replay skips a key that has any part of the record, so it must join the effect whole.
[[gnu::noinline]] void RecordApplier::apply_packed(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  constexpr uint64_t kSliceElements = 2048;
  if (replay == Replay::kYes || history_ != nullptr || meta_.rebuilding() || !lost_.empty()) {
    KeyEffect whole = effect;
    whole.packed.take(UINT64_MAX, [&](const ElementEffect& element) { whole.elements.push_back(element); });
    return join_key(whole, head, replay);
  }
  join_key(effect, head, replay);
  Deferred& added = deferred_.emplace_back(Deferred{effect.database, std::string(effect.key), head.dot, head.hlc,
                                                    head.context, std::string(effect.packed.bytes),
                                                    std::min<uint64_t>(effect.elements.size(), kSliceElements)});
  added.rest = {added.bytes, effect.packed.count};
  if (!may_defer(effect)) finish_key(effect.database, effect.key);
}

// Expiry must not act on a field that is about to be overwritten. Commands that have waited for the previous record on
// the key must get their turn.
bool RecordApplier::may_defer(const KeyEffect& effect) {
  const auto is_this_key = [&](const auto& key) { return key.first == effect.database && key.second == effect.key; };
  if (!lost_.empty() || std::ranges::any_of(completed_, is_this_key)) return false;
  const KeyTarget target = rows_.target(effect.database, effect.key);
  CollectionForm form;
  if (!target.present() || !parse_collection_form(target.row->payload(), form)) return false;
  bool stays = false;
  PackedElements(effect.packed).take(1, [&](const ElementEffect& element) {
    stays = element.kind == form.kind &&
            form.count > (element.action == ElementEffect::Action::kPut ? 0 : effect.packed.count);
  });
  return stays && form.deadlines.count == 0;
}

void RecordApplier::join_deferred(std::list<Deferred>::iterator deferred, uint64_t limit) {
  const BlockingReads changes_rows;  // a command may be waiting for the key
  KeyEffect slice{.database = deferred->database, .key = deferred->key};
  slice.elements.reserve(std::min(limit, deferred->rest.count));
  deferred->rest.take(limit, [&](const ElementEffect& element) { slice.elements.push_back(element); });
  join_key(slice, {deferred->dot, deferred->hlc, deferred->context}, Replay::kNo);
  if (deferred->rest.count != 0) return;
  completed_.emplace_back(deferred->database, std::move(deferred->key));
  deferred_.erase(deferred);
}

bool RecordApplier::defers(std::optional<Database> database, std::optional<std::string_view> key) const {
  return std::ranges::any_of(deferred_, [&](const Deferred& each) {
    return (!database || database == each.database) && (!key || key == each.key);
  });
}

void RecordApplier::finish_key(Database database, std::string_view key) {
  const auto found = std::ranges::find_if(
      deferred_, [&](const Deferred& each) { return each.database == database && each.key == key; });
  if (found != deferred_.end()) join_deferred(found, UINT64_MAX);
}

void RecordApplier::finish_all() {
  while (has_deferred()) advance();
}

// ---- rebuilds

void RecordApplier::note_all_erased() {
  deferred_.clear();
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
