#include "server/shard/eviction/key_catalog.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/clock.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "server/eval/bulk_format.h"

namespace capstan {
namespace {

using lmdb_store::Keyspace;
using lmdb_store::TableRow;

constexpr uint64_t kKeyIndexBytes = 40;   // in the row table and the eviction index
constexpr uint64_t kReserveDivisor = 16;  // of max_keys
constexpr uint64_t kMeasureSliceBytes = 256 << 10;
constexpr uint64_t kMinMeasureBytes = 4096;  // the least that a collection costs to read

uint64_t catalog_id(const KeyRef& key) { return lmdb_store::sort_key(key.database, slot_of(key.name), key.hash); }

// An id ends with the key's hash, which is enough to prefetch its row.
void reset_idle_times(lmdb_store::RowCache& rows, std::string_view ids) {
  constexpr size_t kAhead = 8;
  const size_t count = ids.size() / sizeof(uint64_t);
  const auto id_at = [&](size_t i) {
    return load_le<uint64_t>(ids.data() + std::min(i, count - 1) * sizeof(uint64_t));
  };
  for (size_t i = 0; i < count; ++i) {
    rows.key_rows().prefetch_entry(id_at(i + 2 * kAhead));
    rows.key_rows().prefetch_row(id_at(i + kAhead));
    if (lmdb_store::TableRow* const row = rows.cached_row(id_at(i))) rows.use(*row);
  }
}

}  // namespace

void KeyCatalog::configure(const EvictionOptions& options) {
  if (options.policy.name != options_.policy.name || options.patterns != options_.patterns) index_.reset();
  options_ = options;
}

bool KeyCatalog::turn(int64_t monotonic_ms, bool enabled) {
  ranking_.set_clock(monotonic_ms);
  shard_.keyspace->collections().keep_sizes(enabled);
  if (!enabled) {
    index_.reset();
    unmeasured_.clear();
    out_of_memory_ = false;
    return false;
  }
  const uint64_t replacements = shard_.keyspace->rebuilder().rebuilds() + shard_.keyspace->salvager().salvages();
  if (!index_ || replacements_ != replacements) {
    index_ = std::make_unique<EvictionIndex>();
    observers_.add(*this);
    replacements_ = replacements;
    backlog_bytes_ = 0;
    restart_scan();
  }
  const bool measures = !unmeasured_.empty() && measure_slice();
  if (scanned_all() && std::exchange(has_skipped_keys_, false)) restart_scan();
  if (scanned_all() && needs_another_scan()) begin_scan();
  const bool more = measures || (unmeasured_.empty() && !scanned_all() && !is_index_full() && scan_slice());
  if (scanned_all() && unindexed_.is_scanning()) unindexed_.end_scan(count_unindexed());
  check_memory();
  return more;
}

// Far above the limit, further keys are indexed only after evictions. This bounds the index.
bool KeyCatalog::is_index_full() const {
  const uint64_t sharers = stalled_ && budget_ ? std::max<uint64_t>(budget_->counted_shards(), 1) : 1;
  return excess_bytes() > max_bytes() / sharers + unindexed_.bytes();
}

uint64_t KeyCatalog::bytes_of(const KeyRef& key) const {
  const EvictionIndex::Entry* const entry = index_ ? index_->find(catalog_id(key)) : nullptr;
  return entry != nullptr ? entry->bytes() : 0;
}

// ---- reads

void KeyCatalog::note_read(const KeyRef& key) {
  const uint64_t id = catalog_id(key);
  EvictionIndex::Entry* const entry = index_->find(id);
  if (entry == nullptr) return;
  const uint32_t before = std::exchange(entry->rank, ranking_.after_use(entry->rank));
  if (shard_.member && (entry->rank != before || options_.policy.order == EvictionPolicy::Order::kLfu))
    Encoder(unshared_reads_).u64(id);
}

void KeyCatalog::share_read(const KeyRef& key) { Encoder(unshared_reads_).u64(catalog_id(key)); }

void KeyCatalog::add_shared_reads(std::string_view reads) {
  if (!counts_reads()) return reset_idle_times(shard_.keyspace->rows(), reads);
  for (Decoder in(reads); in.remaining() >= sizeof(uint64_t);) {
    if (EvictionIndex::Entry* const entry = index_->find(in.u64())) entry->rank = ranking_.after_use(entry->rank);
  }
}

KeyUsage::History KeyCatalog::history(const KeyRef& key) const {
  const EvictionIndex::Entry* const entry = index_ ? index_->find(catalog_id(key)) : nullptr;
  if (entry != nullptr) return ranking_.history_of(entry->rank);
  return {std::nullopt, ranking_.history_of(ranking_.rank_of({})).frequency};
}

// ---- writes

void KeyCatalog::on_applied(const Record& record) {
  if (!wants_records()) return;
  const uint64_t before = bytes();
  const uint64_t pinned_before = pinned_bytes();
  for (const Database database : record.clears) {
    if (!index_ || database >= kUserDatabases) continue;
    index_->erase_database(database);
    const bool has_survivors = shard_.keyspace->slots().keys(database) > 0;  // of concurrent writes
    if (has_survivors || (options_.is_confined() && unindexed_.has_any())) restart_scan();
  }
  // The keys that arrive after a partition are not more recent than those in use.
  const bool may_be_old = shard_.member && !record.dot.log.agreed() && record.hlc.ms() != 0;
  const int64_t age_s = may_be_old ? std::max<int64_t>(wall_ms() - record.hlc.ms(), 0) / 1000 : 0;
  for (const KeyEffect& effect : record.keys) {
    if (effect.database == kBulkDatabase && index_) follow_bulk_write(effect);
    if (effect.database >= kUserDatabases) continue;
    if (index_) follow_key(effect, age_s);
    if (!restored_.empty()) apply_restored(KeyRef(effect.database, effect.key), record.dot);
  }
  changes_since_scan_ += record.keys.size();
  if (index_ && !unindexed_.empty()) unindexed_.trim(count_unindexed());
  if (bytes() < before) {
    backlog_bytes_ -= std::min(backlog_bytes_, before - bytes());
  } else if (!stalled_ && (!shard_.member || shard_.member->serves() || !record.dot.log.agreed())) {
    backlog_bytes_ = std::min(backlog_bytes_ + (bytes() - before), excess_bytes());
  }
  // The reply leaves before the evictor's next turn, and the client's next write may go to another shard.
  if (budget_ && (!record.clears.empty() || pinned_bytes() < pinned_before))
    budget_->publish_sizes(shard_.id, live_bytes(), pinned_bytes());
  check_memory();
}

void KeyCatalog::follow_key(const KeyEffect& effect, int64_t age_s) {
  if (!options_.covers(effect.key)) return;
  const KeyRef key(effect.database, effect.key);
  const EvictionIndex::Entry* const old = index_->find(catalog_id(key));
  // count_unindexed() includes the keys outside the patterns, so it cannot tell whether this key is new.
  if (old == nullptr && options_.is_confined()) unindexed_.forget_written();
  store(key, old == nullptr ? ranking_.rank_of({age_s, std::nullopt}) : ranking_.after_use(old->rank));
}

// The record that commits a bulk write need not change the target.
void KeyCatalog::follow_bulk_write(const KeyEffect& effect) {
  for (const ElementEffect& element : effect.elements) {
    const std::optional<BulkIntent> intent =
        element.id == kBulkIntentField ? BulkIntent::decode(element.value) : std::nullopt;
    if (!intent || intent->database >= kUserDatabases) continue;
    const KeyRef target(intent->database, effect.key);
    if (const EvictionIndex::Entry* const entry = index_->find(catalog_id(target))) store(target, entry->rank);
  }
}

// Whether a committed bulk write has yet to remove elements of the key.
bool KeyCatalog::is_being_trimmed(const KeyRef& key) const {
  Keyspace& keyspace = *shard_.keyspace;
  if (keyspace.slots().keys(kBulkDatabase) == 0 || keyspace.slots().at(kBulkDatabase, slot_of(key.name)).keys == 0)
    return false;
  Evaluation reader(keyspace);
  reader.begin(false, 0, {{}, {}, keyspace.meta().applied()});
  reader.rows().read_at_once(true);
  const std::optional<BulkIntent> intent = BulkIntent::read(reader, KeyRef(kBulkDatabase, key.name));
  return intent && intent->database == key.database && intent->action != BulkAction::kReplace;
}

// Where the size is not known yet, the index gets a lower bound: too large a figure would evict keys that fit.
void KeyCatalog::store(const KeyRef& key, uint32_t rank, Origin origin) try {
  Keyspace& keyspace = *shard_.keyspace;
  if (!shard_.shows(key.name)) return index_->erase(catalog_id(key));
  const bool trimmed = is_being_trimmed(key);
  const TableRow* const row = keyspace.rows().find(key.database, key.name, key.hash, true).row;
  const lmdb_store::KeyInfo info = row != nullptr ? keyspace.reader().info(*row, 0) : lmdb_store::KeyInfo();
  if (!info.exists) return index_->erase(catalog_id(key));
  if (stalled_ && !is_pinned(info.expire_at_ms) && is_index_full() && index_->find(row->sort_key) == nullptr) {
    has_skipped_keys_ = true;
    return;
  }
  const lmdb_store::KeySize size =
      trimmed ? lmdb_store::KeySize{row->allocated_bytes()} : keyspace.reader().size_of(*row, measure_budget_);
  const uint64_t bytes = size.bytes + kKeyIndexBytes;
  const bool pinned = is_pinned(info.expire_at_ms);
  if (!admits(row->sort_key, size, pinned, origin))
    return origin == Origin::kScan ? unindexed_.add_scanned(bytes, pinned) : unindexed_.add_written(bytes, pinned);
  if (origin == Origin::kScan && options_.is_confined()) unindexed_.forget_indexed();
  if (!size.complete) unmeasured_.try_emplace(row->sort_key, key.name);
  index_->put(row->sort_key, bytes, ranking_.with_expiry(rank, info.expire_at_ms), pinned);
} catch (const lmdb_store::DamagedData&) {
  index_->erase(catalog_id(key));
}

lmdb_store::WantedRows KeyCatalog::plan_measuring() try {
  Keyspace& keyspace = *shard_.keyspace;
  if (keyspace.rows().reads_file_at_once()) return {};
  std::vector<lmdb_store::SortKeyRange> ranges;
  lmdb_store::WantedRows wanted;
  for (const auto& [id, name] : unmeasured_) {
    if (ranges.size() == kMeasureSliceBytes / kMinMeasureBytes) break;
    const Database database = lmdb_store::sort_key_database(id);
    const TableRow* const row = keyspace.rows().find(database, name, hash64(name), true).row;
    lmdb_store::CollectionForm form;
    const bool is_large = row != nullptr && parse_collection_form(row->payload(), form) && form.large;
    lmdb_store::Collection* const open = is_large ? keyspace.collections().cached(form.generation) : nullptr;
    if (open != nullptr && open->size().in_progress()) {
      read_ahead_part(keyspace, database, name, *open->size().next_id, kMeasureSliceBytes, wanted);
    } else {
      ranges.push_back({id, id});
    }
  }
  std::ranges::move(read_ahead_ranges(keyspace, ranges, {.bytes = kMeasureSliceBytes, .elements = kMeasureSliceBytes}),
                    std::back_inserter(wanted));
  return wanted;
} catch (const lmdb_store::DamagedData&) {
  return {};
}

// Returns false if it has to wait for the disk.
bool KeyCatalog::measure_slice() {
  if (measure_fetch_.must_wait(shard_.keyspace->fetcher(), [this] { return plan_measuring(); })) return false;
  for (measure_budget_ = kMeasureSliceBytes; measure_budget_ > 0 && !unmeasured_.empty();) {
    const auto next = unmeasured_.extract(unmeasured_.begin());
    if (const EvictionIndex::Entry* const entry = index_->find(next.key()))
      store(KeyRef(lmdb_store::sort_key_database(next.key()), next.mapped()), entry->rank);
    measure_budget_ -= std::min(measure_budget_, kMinMeasureBytes);
  }
  measure_budget_ = 0;
  return true;
}

void KeyCatalog::restore_history(const KeyRef& key, const History& history) {
  restored_[catalog_id(key)] = {history};
  observers_.add(*this);
}

// A history that is waiting already, such as that of RESTORE, stays.
void KeyCatalog::keep_history(const KeyRef& key) try {
  lmdb_store::RowCache& rows = shard_.keyspace->rows();
  const TableRow* const row = rows.cached_row(catalog_id(key));
  if (row == nullptr || !shard_.keyspace->reader().info(*row, 0).exists) return;
  History kept = history(key);
  if (!kept.idle_s) kept.idle_s = rows.idle_s(*row);
  Restored& restored = restored_.try_emplace(catalog_id(key), Restored{kept}).first->second;
  restored.until = shard_.member ? shard_.member->next_number() : 0;
  observers_.add(*this);
} catch (const lmdb_store::DamagedData&) {
  // The write replaces the damaged key, and so counts as its creation.
}

void KeyCatalog::drop_unused_histories() {
  if (!restored_.empty() && (!shard_.member || shard_.member->pending().empty())) restored_.clear();
}

void KeyCatalog::apply_restored(const KeyRef& key, const Dot& record) {
  const uint64_t id = catalog_id(key);
  const auto restored = restored_.find(id);
  if (restored == restored_.end()) return;
  const History history = restored->second.history;
  if (!record.log.agreed() || record.number >= restored->second.until) restored_.erase(restored);
  const int64_t idle_s = std::min(history.idle_s.value_or(0), EvictionRanking::kMaxIdleSeconds);
  if (TableRow* const row = shard_.keyspace->rows().cached_row(id))
    shard_.keyspace->rows().set_idle_s(*row, static_cast<uint32_t>(idle_s));
  if (EvictionIndex::Entry* const entry = counts_reads() ? index_->find(id) : nullptr)
    entry->rank = ranking_.rank_of(history);
}

// ---- existing keys

void KeyCatalog::restart_scan() {
  unindexed_ = {};
  begin_scan();
}

void KeyCatalog::begin_scan() {
  unindexed_.begin_scan();
  changes_since_scan_ = 0;
  admits_from_ = std::exchange(first_refused_, std::nullopt).value_or(0);
  scan_database_ = 0;
  scan_position_ = 0;
}

bool KeyCatalog::scan_slice() try {
  constexpr size_t kSliceKeys = 256;
  Keyspace& keyspace = *shard_.keyspace;
  for (; !scanned_all() && keyspace.slots().keys(scan_database_) == 0; ++scan_database_) scan_position_ = 0;
  const auto plan = [&] { return read_ahead_scan(keyspace, scan_database_, scan_position_, {.keys = kSliceKeys}); };
  if (scanned_all() || scan_fetch_.must_wait(keyspace.fetcher(), plan)) return false;
  std::vector<lmdb_store::ScannedKey> found;
  keyspace.scanner().scan(scan_database_, scan_position_, kSliceKeys, lmdb_store::kEverything, found, scan_position_);
  for (const lmdb_store::ScannedKey& scanned : found) {
    if (!options_.covers(scanned.name)) continue;
    const KeyRef key(scan_database_, scanned.name);
    const uint64_t id = catalog_id(key);
    if (index_->find(id) != nullptr && shard_.shows(key.name)) continue;
    const TableRow* const row = keyspace.rows().cached_row(id);
    const int64_t idle_s = row != nullptr ? keyspace.rows().idle_s(*row) : ranking_.now_ms() / 1000 + 1;
    store(key, ranking_.rank_of({idle_s, std::nullopt}), Origin::kScan);
  }
  if (!unindexed_.empty()) unindexed_.trim(count_unindexed());
  if (scan_position_ == 0) ++scan_database_;
  return true;
} catch (const lmdb_store::DamagedData&) {
  return false;  // the scan goes on after the salvage
}

// ---- keys beyond the index

uint64_t KeyCatalog::min_evictable_keys() const {
  return options_.max_keys / kReserveDivisor / (budget_ ? std::max<uint64_t>(budget_->shards(), 1) : 1) + 1;
}

// Three reserves lie beyond max_keys. One lets each shard have keys to evict. One lets a scan replace evicted keys
// before new writes do. One is for large keys, which UnindexedKeys would measure worst.
bool KeyCatalog::admits(uint64_t id, lmdb_store::KeySize size, bool pinned, Origin origin) {
  constexpr uint64_t kLargeKeyBytes = 4096;
  const uint64_t indexed = indexed_on_node();
  if (indexed < options_.max_keys || index_->find(id) != nullptr) return true;
  if (!pinned && index_->evictable_keys() < min_evictable_keys()) return true;
  const uint64_t beyond = indexed - options_.max_keys;
  const uint64_t reserve = options_.max_keys / kReserveDivisor;
  if (!size.complete || size.bytes >= kLargeKeyBytes) return beyond < 2 * reserve;
  if (origin != Origin::kScan || pinned || id < admits_from_ || first_refused_) return false;
  if (beyond >= reserve) first_refused_ = id;
  return beyond < reserve;
}

UnindexedKeys::Counts KeyCatalog::count_unindexed() const {
  const lmdb_store::SlotStatistics& slots = shard_.keyspace->slots();
  uint64_t all = 0;
  uint64_t evictable = 0;
  for (Database database = 0; database < kUserDatabases; ++database) {
    const uint64_t shown = slots.keys(database, shard_.slots.first, shard_.slots.end);
    all += shown;
    evictable += options_.policy.volatile_only ? slots.expiring(database, shard_.slots.first, shard_.slots.end) : shown;
  }
  const auto beyond = [](uint64_t existing, uint64_t indexed) { return existing - std::min(existing, indexed); };
  return {beyond(evictable, index_->evictable_keys()), beyond(all - evictable, keys() - index_->evictable_keys())};
}

// A scan reads every key, so it is repeated only after many changes, and only if it can make a difference.
bool KeyCatalog::needs_another_scan() const {
  constexpr uint64_t kKeysPerChange = 8;
  if (unindexed_.empty() || !options_.evicts()) return false;
  if (unindexed_.evictable_keys() > 0 && index_->evictable_keys() <= min_evictable_keys() / 2) return true;
  if (changes_since_scan_ * kKeysPerChange < keys() + unindexed_.keys()) return false;
  const uint64_t others = budget_ ? budget_->bytes_beside(shard_.id) : 0;
  const uint64_t sharers = budget_ ? std::max<uint64_t>(budget_->counted_shards(), 1) : 1;
  const bool may_be_full = others + bytes() + sharers * unindexed_.uncertain_bytes() > max_bytes();
  return may_be_full || excess_bytes() > 0 || indexed_on_node() + unindexed_.keys() <= options_.max_keys;
}

// ---- eviction

void KeyCatalog::set_stalled(bool stalled) {
  stalled_ = stalled;
  if (stalled) backlog_bytes_ = 0;
}

void KeyCatalog::set_limits(uint64_t bytes, int64_t pinned_bytes) {
  limit_bytes_ = bytes;
  pinned_limit_bytes_ = pinned_bytes;
  check_memory();
}

void KeyCatalog::check_memory() {
  out_of_memory_ = index_ && options_.evicts() && static_cast<int64_t>(pinned_bytes()) > pinned_limit_bytes_;
}

bool KeyCatalog::still_out_of_memory() const {
  if (!budget_) return true;
  return pinned_bytes() + budget_->pinned_bytes_beside(shard_.id) > max_bytes();
}

// Two keys may share a sort key, so the name and the TTL are checked again. A key that cannot be read leaves the index.
std::optional<std::string> KeyCatalog::evictable_name(uint64_t id) try {
  Keyspace& keyspace = *shard_.keyspace;
  const TableRow* row = keyspace.rows().cached_row(id);
  if (row == nullptr) {
    const Database database = lmdb_store::sort_key_database(id);
    std::vector<lmdb_store::ScannedKey> found;
    uint64_t next = 0;
    keyspace.scanner().scan(database, lmdb_store::scan_position(id), 1, lmdb_store::kEverything, found, next);
    for (const lmdb_store::ScannedKey& key : found) keyspace.rows().find(database, key.name, hash64(key.name), true);
    row = keyspace.rows().cached_row(id);
  }
  if (row == nullptr) index_->erase(id);
  if (row == nullptr || !options_.covers(row->key()) || is_pinned(keyspace.reader().info(*row, 0).expire_at_ms))
    return std::nullopt;
  return std::string(row->key());
} catch (const lmdb_store::DamagedData&) {
  index_->erase(id);
  return std::nullopt;
}

// Also fetches the rows that are not in memory, because the index has no names.
void KeyCatalog::sample_candidates() {
  constexpr uint64_t kMinSliceKeys = 16;
  constexpr uint32_t kMaxSamples = 64;
  Keyspace& keyspace = *shard_.keyspace;
  const uint64_t max_keys = keyspace.rows().reads_at_once() ? 2048 : lmdb_store::RowFetcher::kBatchRows;
  const uint64_t mean_bytes = (index_->bytes() - index_->pinned_bytes()) / index_->evictable_keys();
  const uint64_t wanted = std::clamp(excess_bytes() / mean_bytes + 1, kMinSliceKeys, max_keys);
  candidates_ = index_->sample(wanted * std::min(options_.samples, kMaxSamples));
  for (EvictionIndex::Sample& sample : candidates_) sample.entry.rank = ranking_.score(sample.entry.rank);
  const auto end = candidates_.begin() + static_cast<ptrdiff_t>(std::min(wanted, candidates_.size()));
  std::partial_sort(candidates_.begin(), end, candidates_.end(),
                    [](auto& a, auto& b) { return a.entry.rank > b.entry.rank; });
  candidates_.erase(end, candidates_.end());
  for (EvictionIndex::Sample& sample : candidates_) sample.entry = *index_->find(sample.id);
  if (keyspace.rows().reads_at_once()) return;
  std::vector<lmdb_store::SortKeyRange> missing;
  uint64_t freed = 0;
  std::erase_if(candidates_, [&](const EvictionIndex::Sample& each) {
    if (std::exchange(freed, freed + each.entry.bytes()) >= 2 * excess_bytes()) return true;
    if (keyspace.rows().cached_row(each.id) == nullptr) missing.push_back({each.id, each.id});
    return false;
  });
  candidate_fetch_.start(keyspace.fetcher(), read_ahead_ranges(keyspace, missing, {}));
}

std::vector<KeyCatalog::Victim> KeyCatalog::choose_victims(absl::FunctionRef<bool(const KeyRef&)> available) {
  constexpr uint64_t kMaxSliceNameBytes = 1 << 20;
  constexpr uint64_t kMaxSliceRowBytes = 16 << 20;  // the name of a victim is in its row
  if (excess_bytes() == 0 || index_->evictable_keys() == 0) return {};
  if (candidates_.empty()) sample_candidates();
  if (candidate_fetch_.is_running()) return {};
  std::vector<Victim> victims;
  uint64_t freed = 0;
  uint64_t name_bytes = 0;
  uint64_t row_bytes = 0;
  for (const EvictionIndex::Sample& next : candidates_) {
    if (freed >= excess_bytes() || name_bytes >= kMaxSliceNameBytes || row_bytes >= kMaxSliceRowBytes) break;
    // The key may have been used or changed during the fetch.
    const EvictionIndex::Entry* const entry = index_->find(next.id);
    if (entry == nullptr || entry->rank != next.entry.rank) continue;
    const Database database = lmdb_store::sort_key_database(next.id);
    std::optional<std::string> name = evictable_name(next.id);
    if (!name || !available(KeyRef(database, *name))) continue;
    freed += next.entry.bytes();
    name_bytes += name->size();
    row_bytes += std::min<uint64_t>(next.entry.bytes(), lmdb_store::kChunkBytes);
    victims.push_back({database, std::move(*name)});
  }
  return victims;
}

}  // namespace capstan
