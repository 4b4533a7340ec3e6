// The join on rows: strings in their compact form in place, everything else through quorum's KeyState.
#include <algorithm>
#include <array>
#include <numeric>

#include "base/check.h"
#include "base/hash.h"
#include "base/number_text.h"
#include "base/slot.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/blind_increment.h"
#include "quorum/model/element_value.h"
#include "quorum/model/version.h"

namespace capstan::lmdb_store {

using Action = ElementEffect::Action;

void Keyspace::apply(const Record& record, Replay replay) {
  const RecordHead head{record.dot, record.hlc, record.context};
  // Where every version is covered nothing of the databases survives: what LMDB has of them need not be looked at.
  if (!record.clears.empty() && record.context.covers(applied_)) {
    drop_databases(record.clears);
    ++clears_;
  } else {
    for (const Database database : record.clears) apply_clear(database, head);
  }
  if (watched()) [[unlikely]] {
    apply_watched(record, head, replay);
  } else {
    for (const KeyEffect& effect : record.keys) apply_key(effect, head, replay);
  }
  applied_.set(record.dot.log, record.dot.number);
  last_stamp_ = std::max(last_stamp_, record.hlc);
}

RowStanding Keyspace::standing(const TableRow* row, uint64_t hash) const {
  return row ? standing_of(row->payload(), hash, logs_) : RowStanding{};
}

void Keyspace::account(const Target& target, uint64_t sort_key, const RowStanding& before, const RowStanding& after) {
  slots_.add(target.database, sort_key_slot(sort_key), slot_change(before, after));
  if (before.expire_at_ms == after.expire_at_ms) {
    // The row may be dirty for the first time since LMDB's index took it over.
    if (after.expire_at_ms != kNeverExpires) expiry_.emplace(after.expire_at_ms, sort_key);
    return;
  }
  if (before.expire_at_ms != kNeverExpires) expiry_.erase({before.expire_at_ms, sort_key});
  if (after.expire_at_ms == kNeverExpires) return;
  expiry_.emplace(after.expire_at_ms, sort_key);
  ++ttl_writes_;
}

Keyspace::Target Keyspace::target_of(Database database, std::string_view key) {
  const uint64_t hash = hash64(key);
  TableRow* row = keys_.find(database, key, hash);
  if (!row && !complete_ && !voided(database)) row = read_key_row(database, key, hash);
  return {database, key, hash, row};
}

void Keyspace::apply_key(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (replay == Replay::kYes && salvages_in_replay_ && !flushing_) salvage_if_unreadable(effect);
  if (!lost_.empty() && is_lost(effect.database, effect.key)) [[unlikely]]
    return apply_to_lost(effect, head, replay);
  try {
    join_key(effect, head, replay);
  } catch (const DamagedData&) {
    erase_row(effect.database, effect.key);
    apply_to_lost(effect, head, replay);
  }
}

void Keyspace::join_key(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  Target target = target_of(effect.database, effect.key);
  if (effect.remove && !effect.elements.empty()) remove_old(target, effect, head, replay);
  if (join_string(target, effect, head, replay) || join_collection(target, effect, head, replay)) return;
  if (!join_long_string(target, effect, head, replay)) join_general(target, effect, head, replay);
}

// What a record puts something of another kind in the place of goes first, if nothing of it can stay: the general join
// would read all of a large collection, or look for each new element among all the others.
void Keyspace::remove_old(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (!target.row || target.row->absent()) return;
  if (is_collection(target.row->payload()) == collection_put_by(effect).has_value()) return;
  const KeyEffect removal{.database = target.database, .remove = true, .key = target.key, .elements = {}};
  StringForm text;
  CollectionForm collection;
  if (parse_string_form(target.row->payload(), text)) {
    if (replay == Replay::kYes && contains(text, head.dot)) return;
    join_string(target, removal, head, replay);
  } else if (parse_collection_form(target.row->payload(), collection)) {
    if (!collection.covered_by(head.context, logs_)) return;
    if (replay == Replay::kYes && collection.contains(head.dot, logs_)) return;
    join_collection(target, removal, head, replay);
  }
}

bool Keyspace::covers(const StringForm& form, const Clock& context) const {
  if (!context.covers(Dot{logs_.at(form.dot.log), form.dot.number})) return false;
  return !form.has(kShapeTtl) || context.covers(Dot{logs_.at(form.ttl_dot.log), form.ttl_dot.number});
}

// Whether a row of LMDB contains this record already, so that replaying it would only cost time. Rows are flushed
// whole, so a row that names a later record of the log does. (One that names none may still: what is put then is taken
// away again by the record that took it away before.) But nothing of another log may have been joined to the row
// meanwhile that the record takes away: only where rows are ahead of the clock in no other log.
bool Keyspace::contains(const StringForm& form, const Dot& dot) const {
  if (dot.log != ahead_) return false;
  const auto names = [&](const LogNumber& named, uint64_t last) {
    return std::max(named.number, last) >= dot.number && logs_.at(named.log) == dot.log;
  };
  return names(form.dot, form.amended_last) || (form.has(kShapeTtl) && names(form.ttl_dot, 0));
}

bool Keyspace::contains(const KeyState& state, const Dot& dot) const {
  if (dot.log != ahead_) return false;
  const auto names = [&](const Version& version) {
    const auto amended = [&](const Amendment& amendment) {
      return amendment.log == dot.log && amendment.last >= dot.number;
    };
    return (version.dot.log == dot.log && version.dot.number >= dot.number) ||
           std::any_of(version.amendments.begin(), version.amendments.end(), amended);
  };
  return std::any_of(state.elements().begin(), state.elements().end(), [&](const ElementState& element) {
    return std::any_of(element.versions.begin(), element.versions.end(), names);
  });
}

// The compact form before and after, or false where the outcome may need more than that form can say. It is exact for
// what it takes on: every old version is covered, so puts and removals leave nothing of what they touch.
bool Keyspace::join_string(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  const bool present = target.row && !target.row->absent();
  StringForm old;
  if (present && !parse_string_form(target.row->payload(), old)) return false;
  if (present && replay == Replay::kYes && contains(old, head.dot)) return true;
  if (present && !covers(old, head.context)) return false;
  const RowStanding before = present ? standing_of(old, target.hash, logs_) : RowStanding{};
  bool exists = present && !effect.remove;
  StringForm form = exists ? old : StringForm{};
  std::optional<std::string_view> chunk_splice;
  uint64_t splice_offset = 0;
  for (const ElementEffect& element : effect.elements) {
    if (element.has_over || element.origin == Origin::kBitmap || is_blind_increment(element, head.dot.log))
      return false;
    const auto log = logs_.index_of(head.dot.log);
    if (!log) return false;
    const bool is_string = element.kind == ElementKind::kString;
    if (element.kind == ElementKind::kTtl && element.action == Action::kPut) {
      form.shape |= kShapeTtl;
      form.ttl_dot = {*log, head.dot.number};
      form.ttl_hlc = element.stamp.value_or(head.hlc);
      form.expire_at_ms = time_in(element.value);
    } else if (is_string && element.action == Action::kPut) {
      form.shape = static_cast<uint8_t>((form.shape & kShapeTtl) | version_shape(element.additive, element.origin));
      form.dot = {*log, head.dot.number};
      form.hlc = element.stamp.value_or(head.hlc);
      form.amended_last = 0;
      form.value = element.value;
      exists = true;
    } else if (is_string && (element.action == Action::kAdd || element.action == Action::kSplice)) {
      const bool contained = head.dot.number <= form.amended_last;
      if (!exists || !join_amend(form, element, head, replay, *log)) return false;
      if (form.has(kShapeChunked) && element.action == Action::kSplice && !contained) {
        chunk_splice = element.value;
        splice_offset = element.offset;
      }
    } else {
      return false;
    }
  }
  if (form.has(kShapeTtl) && (!exists || form.hides_ttl())) return false;
  if (present && old.has(kShapeChunked) && !(form.has(kShapeChunked) && form.generation == old.generation)) {
    drop_chunks(*target.row);
  }
  if (!exists) {
    if (target.row) store_absent(target, before);
    return true;
  }
  if (chunk_splice) splice_chunks(form, splice_offset, *chunk_splice, DirtySet::bucket_of(target.row->sort_key));
  store_form(target, form, before);
  return true;
}

// R's amendment of the version that is there. The new value is put into scratch_ (unless the string is chunked).
bool Keyspace::join_amend(StringForm& form, const ElementEffect& effect, const RecordHead& head, Replay replay,
                          uint16_t log) {
  if (!head.dot.log.agreed() || form.dot.log != log || form.dot.number != effect.anchor.number ||
      effect.anchor.log != head.dot.log) {
    return false;
  }
  if (head.dot.number <= form.amended_last) {
    CHECK(replay == Replay::kYes, "an amendment came twice");
    return true;
  }
  if (effect.action == Action::kAdd) {
    if (form.has(kShapeChunked) || effect.addend.is_real()) return false;
    const std::optional<int64_t> value = parse_integer(form.value);
    int64_t sum = 0;
    if (!value || __builtin_add_overflow(*value, effect.addend.as_integer(), &sum)) return false;
    scratch_.clear();
    append_integer(scratch_, sum);
    form.value = scratch_;
  } else if (!form.has(kShapeChunked)) {
    if (std::max<uint64_t>(form.value.size(), effect.offset + effect.value.size()) > kChunkBytes) return false;
    scratch_.assign(form.value);
    splice(scratch_, effect.offset, effect.value);
    form.value = scratch_;
  }
  form.shape |= kShapeAmended;
  form.amended_last = head.dot.number;
  return true;
}

void Keyspace::store_form(Target& target, const StringForm& form, const RowStanding& before) {
  StringForm stored = form;
  const uint64_t sort = target.row ? target.row->sort_key : sort_key(target.database, slot_of(target.key), target.hash);
  const size_t bucket = DirtySet::bucket_of(sort);
  if (!form.has(kShapeChunked) && form.value.size() > kChunkBytes) {
    stored.shape |= kShapeChunked;
    stored.generation = next_generation_++;
    stored.size = form.value.size();
    write_chunks(stored.generation, form.value, bucket);
  }
  std::string_view value = stored.has(kShapeChunked) ? std::string_view() : stored.value;
  // Where only the head changes, the value still lies in the row that is about to be rewritten or freed.
  if (target.row && !value.empty() && value.data() >= target.row->payload().data() &&
      value.data() < target.row->payload().data() + target.row->payload_bytes) {
    value = scratch_.assign(value);
  }
  const size_t head_bytes = string_head_bytes(stored.shape);
  TableRow* row = writable(keys_, target.row, sort, target.key, target.hash, head_bytes + value.size(), bucket);
  char* to = write_string_head(row->payload_data(), stored);
  if (!value.empty()) std::memcpy(to, value.data(), value.size());
  target.row = row;
  account(target, sort, before, standing_of(stored, target.hash, logs_));
}

void Keyspace::store_absent(Target& target, const RowStanding& before) {
  const uint64_t sort = target.row->sort_key;
  target.row = writable(keys_, target.row, sort, target.key, target.hash, 0, DirtySet::bucket_of(sort));
  account(target, sort, before, {});
}

void Keyspace::join_general(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  KeyState state;
  std::vector<WantedRow> missing;
  if (target.row && !target.row->absent()) {
    CollectionForm form;
    const bool collection = parse_collection_form(target.row->payload(), form);
    if (collection && replay == Replay::kYes && form.contains(head.dot, logs_)) return;  // before all of it is read
    while (!decode(*target.row, state, missing)) read_now(missing);
    if (!collection && replay == Replay::kYes && contains(state, head.dot)) return;
  }
  state.apply(effect, head, replay);
  Clock as_of = applied_;
  as_of.set(head.dot.log, head.dot.number);
  store_state(target, state, as_of);
}

// The compact form where it can say all of it, else the general one. as_of: what the state contains.
void Keyspace::store_state(Target& target, const KeyState& state, const Clock& as_of) {
  const RowStanding before = standing(target.row, target.hash);
  CollectionForm old_collection;
  if (target.row && string_rows(target.row->payload())) {
    drop_chunks(*target.row);
  } else if (target.row && parse_collection_form(target.row->payload(), old_collection) && old_collection.large) {
    drop_collection(old_collection.generation);
  }
  if (state.empty()) {
    if (target.row) store_absent(target, before);
    return;
  }
  StringForm form;
  if (compact(state, form)) return store_form(target, form, before);
  if (store_as_collection(target, state, as_of, before) || store_as_long_string(target, state, before)) return;
  general_payload(state, payload_);
  store_payload(target, payload_, before, standing_of(payload_, target.hash, logs_));
}

void Keyspace::general_payload(const KeyState& state, std::string& payload) {
  payload.assign(1, static_cast<char>(kShapeGeneral));
  Encoder out(payload);
  state.encode(out);
}

void Keyspace::store_payload(Target& target, std::string_view payload, const RowStanding& before,
                             const RowStanding& after) {
  const uint64_t sort = target.row ? target.row->sort_key : sort_key(target.database, slot_of(target.key), target.hash);
  target.row = writable(keys_, target.row, sort, target.key, target.hash, payload.size(), DirtySet::bucket_of(sort));
  std::memcpy(target.row->payload_data(), payload.data(), payload.size());
  account(target, sort, before, after);
}

bool Keyspace::compact(const KeyState& state, StringForm& form) {
  const auto plain = [](const ElementState& element) {
    const Versions& versions = element.versions;
    if (versions.size() != 1 || versions[0].amendments.size() > 1) return false;
    const Version& version = versions[0];
    if (version.origin == Origin::kBitmap || !version.bound.empty() || is_blind_increment(version)) return false;
    return version.amendments.empty() || (version.amendments[0].log == version.dot.log && version.dot.log.agreed() &&
                                          !version.amendments[0].sum.is_real() && version.amendments[0].bits.empty());
  };
  const ElementState* text = state.find(ElementKind::kString);
  const ElementState* ttl = state.find(ElementKind::kTtl);
  if (!text || state.elements().size() != (ttl ? 2u : 1u) || !plain(*text)) return false;
  if (ttl && (ttl->versions.size() != 1 || !ttl->versions[0].amendments.empty() || ttl->versions[0].additive)) {
    return false;
  }
  const Version& version = text->versions[0];
  const auto log = logs_.index_of(version.dot.log);
  if (!log) return false;
  form.shape = static_cast<uint8_t>(version_shape(version.additive, version.origin) |
                                    (version.amendments.empty() ? 0 : kShapeAmended) | (ttl ? kShapeTtl : 0));
  form.dot = {*log, version.dot.number};
  form.hlc = version.hlc;
  form.amended_last = version.amendments.empty() ? 0 : version.amendments[0].last;
  form.value = version.value;
  form.size = version.value.size();
  if (!ttl) return true;
  const auto ttl_log = logs_.index_of(ttl->versions[0].dot.log);
  if (!ttl_log) return false;
  form.ttl_dot = {*ttl_log, ttl->versions[0].dot.number};
  form.ttl_hlc = ttl->versions[0].hlc;
  form.expire_at_ms = time_in(ttl->versions[0].value);
  return !form.hides_ttl();
}

// --- clear(db)

void Keyspace::apply_clear(Database database, const RecordHead& head) {
  ++clears_;
  counted_lost_ = {};
  lost_.forget_digests(SortKeyRange::of_database(database));
  const auto clear_key = [&](std::string_view name) {
    const uint64_t hash = hash64(name);
    Target target{database, name, hash, keys_.find(database, name, hash)};
    if (!target.row) target.row = read_key_row(database, name, hash);
    if (target.row->absent()) return;
    KeyState state;
    std::vector<WantedRow> missing;
    while (!decode(*target.row, state, missing)) read_now(missing);
    state.apply_clear(head.context);
    // What the record does to this very key comes behind its clear, so the row does not contain the record yet.
    store_state(target, state, applied_);
  };
  uint64_t position = 0;
  do {
    std::vector<ScannedKey> names;
    position = scan_past_damage(database, position, names);
    for (const ScannedKey& key : names) {
      try {
        clear_key(key.name);
      } catch (const DamagedData&) {
        // Only another replica can tell whether a concurrent write survives.
        erase_row(database, key.name);
        mark_lost(database, key.name);
      }
    }
  } while (position != 0);
}

// The next flush erases all that LMDB has of the databases, so their rows need leave no trace here. No round of flushes
// goes on over the beginning or the end: its state would be another one than its rows'.
void Keyspace::begin_rebuild(const Clock& applied, bool keep_keys) {
  if (!rebuilding()) before_rebuild_ = applied_;
  applied_ = applied;
  note_newest({}, {});
  rebuild_ = Rebuild::kUnderWay;
  ++rebuilds_;
  next_bucket_ = 0;
  stale_.clear();
  stale_from_ = 0;
  if (keep_keys) return;
  std::array<Database, kDatabases> all{};
  std::iota(all.begin(), all.end(), Database{0});
  drop_databases(all);
}

void Keyspace::install(Database database, std::string_view key, const KeyState& state) {
  Target target = target_of(database, key);
  store_state(target, state, applied_);
}

void Keyspace::end_rebuild(Hlc newest_stamp) {
  CHECK(rebuilding());
  rebuild_ = Rebuild::kEnded;
  stale_.clear();
  next_bucket_ = 0;
  // Stamps given from now on must be above all that rows name.
  last_stamp_ = std::max(last_stamp_, newest_stamp);
}

void Keyspace::erase_all() {
  history_ = nullptr;
  discard_rows();
  begin_rebuild({});
  end_rebuild({});
  logs_.set_replay_floor(0);
  group_.clear();
  ++clears_;
}

bool Keyspace::state_of(Database database, std::string_view key, KeyState& state) {
  const Found found = find(database, key, hash64(key), true);
  if (!found.row) return false;
  std::vector<WantedRow> missing;
  while (!decode(*found.row, state, missing)) read_now(missing);
  return true;
}

bool Keyspace::part_of(Database database, std::string_view key, std::optional<std::string_view>& behind, uint64_t bytes,
                       KeyState& state) {
  const Found found = find(database, key, hash64(key), true);
  CollectionForm form;
  if (!found.row || !parse_collection_form(found.row->payload(), form) || !form.large) {
    behind.reset();
    state_of(database, key, state);
    return false;
  }
  if (!behind && form.has_ttl) state.add({ElementKind::kTtl, {}, versions_of(form.ttl, logs_)});
  bool more = false;
  uint64_t taken = 0;
  const Place from = behind ? place_by_id(form.kind, *behind) : Place();
  pages(form, found.row->sort_key).visit_from(from, [&](const ElementView& element) {
    if (behind && element.place.id == *behind) return true;
    if (taken >= bytes) return !(more = true);
    state.add({form.kind, std::string(element.place.id), versions_of(element, logs_)});
    taken += element.place.id.size() + element.value.size();
    return true;
  });
  return more;
}

void Keyspace::drop_databases(std::span<const Database> databases) {
  if (!drop_few_keys(databases)) drop_many_keys(databases);
}

// Deletes the keys one by one if that is cheaper than a pass over the rows of all databases. False: it is not.
bool Keyspace::drop_few_keys(std::span<const Database> databases) try {
  constexpr uint64_t kRowsPerKey = 64;
  uint64_t count = 1;
  for (const Database database : databases) count += keys(database);
  if (count * kRowsPerKey > keys_.size() || damaged() || rebuilding()) return false;
  for (const Database database : databases) {
    std::vector<ScannedKey> found;
    uint64_t next = 0;
    scan(database, 0, SIZE_MAX, kEverything, found, next);
    for (const ScannedKey& key : found) {
      Target target = target_of(database, key.name);
      store_state(target, {}, applied_);
    }
  }
  return true;
} catch (const DamagedData&) {
  return false;
}

void Keyspace::drop_many_keys(std::span<const Database> databases) {
  bool dropped[kDatabases] = {};
  for (const Database database : databases) {
    dropped[database] = cleared_[database] = cleared_any_ = true;
    slots_.clear(database);
    lost_.remove(SortKeyRange::of_database(database));
    // Those of values that are no more, too, which no key row names.
    dirty_.for_each_element(database, [&](TableRow* row) { forget_row(elements_, row); });
  }
  std::vector<TableRow*> rows;
  keys_.for_each([&](TableRow* row) {
    if (dropped[sort_key_database(row->sort_key)]) rows.push_back(row);
  });
  for (TableRow* row : rows) {
    for (TableRow* const cached : cached_chunks(*row)) forget_row(elements_, cached);
    forget_row(keys_, row);
  }
  std::vector<uint64_t> generations;
  for (const auto& [generation, large] : collections_) {
    if (dropped[large.database]) generations.push_back(generation);
  }
  for (const uint64_t generation : generations) drop_collection(generation);
  for (const Database database : databases) dirty_.drop(database);
  absl::erase_if(kept_sizes_, [&](const auto& entry) { return dropped[entry.second.database]; });
  absl::erase_if(expiry_, [&](const auto& entry) { return dropped[sort_key_database(entry.second)]; });
}

}  // namespace capstan::lmdb_store
