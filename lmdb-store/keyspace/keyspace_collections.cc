// Keys that are collections of one kind of elements: their join, their rows, and their pages in memory.
#include <algorithm>
#include <optional>
#include <utility>

#include "base/check.h"
#include "base/slot.h"
#include "lmdb-store/collections/collection.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/contribution_folding.h"
#include "quorum/model/element_value.h"
#include "quorum/model/version.h"

namespace capstan::lmdb_store {

namespace {

// More elements than an inline collection may have, so that it will be none.
bool puts_many(const KeyEffect& effect) {
  if (effect.elements.size() <= kMaxInline) return false;
  const auto puts = [](const ElementEffect& element) {
    return element.action == ElementEffect::Action::kPut && element.kind != ElementKind::kTtl;
  };
  return static_cast<uint64_t>(std::count_if(effect.elements.begin(), effect.elements.end(), puts)) > kMaxInline;
}

uint64_t pages_in(uint64_t bytes) { return bytes / LeafPage::kMaxBytes + 1; }

bool fits_inline(const CollectionForm& form) { return form.count <= kMaxInline && (form.met & kMetLong) == 0; }

bool contains_all(const Clock& clock, const ElementState& element) {
  const auto covered = [&](const Version& version) {
    return clock.covers(version.dot) &&
           std::all_of(version.amendments.begin(), version.amendments.end(), [&](const Amendment& amendment) {
             return amendment.log == kFoldedLog || clock.covers(Dot{amendment.log, amendment.last});
           });
  };
  return std::all_of(element.versions.begin(), element.versions.end(), covered);
}

int64_t expire_at_ms(const CollectionForm& form) {
  if (!form.has_ttl) return kNeverExpires;
  std::string scratch;
  return time_in(value_in(form.ttl, ElementKind::kTtl, scratch));
}

}  // namespace

RowStanding standing_of(const CollectionForm& form) {
  RowStanding standing;
  standing.exists = true;
  standing.digest = form.digest;
  standing.expire_at_ms = expire_at_ms(form);
  if (form.large) standing.generation = form.generation;
  standing.pages = form.large;
  return standing;
}

Keyspace::KeyInfo Keyspace::info(CollectionForm& form, int64_t now_ms) const {
  return {.exists = true, .kind = form.kind, .expire_at_ms = expire_at_ms(form), .expired = expired(form, now_ms)};
}

// Whether the TTL has passed, and no version is younger than it (model, "Expiry").
bool Keyspace::expired(CollectionForm& form, int64_t now_ms) const {
  const int64_t at_ms = expire_at_ms(form);
  if (at_ms == kNeverExpires || at_ms >= now_ms) return false;
  if (form.latest.ms() <= at_ms) return true;
  // The youngest may be gone: only all of them can tell. Rare: only where somebody wrote to the key after its TTL had
  // passed, and did not know of it.
  bool younger = false;
  const auto look = [&](const ElementView& element) {
    for (const Version& version : versions_of(element, logs_)) younger |= version.hlc.ms() > at_ms;
  };
  if (!form.large) {
    InlineElements(form).visit(look);
  } else if (const auto found = collections_.find(form.generation); found != collections_.end()) {
    found->second.collection->visit(look);
  } else {
    Collection stored(store_, form, 0);
    stored.set_most_bytes(options_.cache_bytes);
    stored.visit(look);
  }
  return !younger;
}

// --- pages

Keyspace::Large* Keyspace::find_large(uint64_t generation) {
  if (recent_ != nullptr && recent_->collection->generation() == generation) return recent_;
  const auto found = collections_.find(generation);
  return found == collections_.end() ? nullptr : recent_ = &found->second;
}

Keyspace::Large& Keyspace::large_of(const CollectionForm& form, uint64_t sort_key) {
  if (Large* const known = find_large(form.generation)) return *known;
  Large& large = collections_[form.generation];
  large.database = sort_key_database(sort_key);
  large.collection = std::make_unique<Collection>(store_, form, DirtySet::bucket_of(sort_key));
  large.collection->set_most_bytes(options_.cache_bytes);
  if (auto kept = kept_sizes_.extract(form.generation)) large.collection->size() = std::move(kept.mapped().size);
  account_pages(large);
  return large;
}

Collection& Keyspace::pages(const CollectionForm& form, uint64_t sort_key) {
  account_read_pages();
  read_generation_ = form.generation;
  return *large_of(form, sort_key).collection;
}

// Who got pages() loads more of them afterwards: they are accounted for when the next one comes, and before eviction.
void Keyspace::account_read_pages() {
  const auto read = collections_.find(std::exchange(read_generation_, 0));
  if (read != collections_.end()) account_pages(read->second);
}

Keyspace::Large& Keyspace::new_large(const Target& target, CollectionForm& form) {
  form.large = true;
  form.generation = next_generation_++;
  Large& large = collections_[form.generation];
  large.database = target.database;
  const uint64_t sort = sort_key(target.database, slot_of(target.key), target.hash);
  large.collection = std::make_unique<Collection>(store_, form.kind, form.generation, DirtySet::bucket_of(sort));
  large.collection->set_most_bytes(options_.cache_bytes);
  return large;
}

Elements& Keyspace::move_to_pages(const Target& target, CollectionForm& form, Elements& elements) {
  Collection& pages = *new_large(target, form).collection;
  elements.visit([&](const ElementView& element) { pages.put(element, nullptr); });
  return pages;
}

// Adds what changed to the sums over all.
void Keyspace::account_pages(Large& large) {
  const Collection& collection = *large.collection;
  const uint64_t memory_bytes = sizeof(Collections::value_type) + collection.memory_bytes();
  if (memory_bytes > large.memory_bytes) added_pages_ += pages_in(memory_bytes - large.memory_bytes);
  page_bytes_ += memory_bytes - std::exchange(large.memory_bytes, memory_bytes);
  dirty_page_bytes_ += collection.dirty_bytes() - std::exchange(large.dirty_bytes, collection.dirty_bytes());
  if (!collection.dirty() || large.listed != Large::kUnlisted) return;
  std::vector<Large*>& bucket = dirty_collections_[collection.bucket()];
  large.listed = bucket.size();
  bucket.push_back(&large);
}

// The collection, which nothing here knows any more.
std::unique_ptr<Collection> Keyspace::take_out(Collections::iterator at) {
  Large& large = at->second;
  std::unique_ptr<Collection> collection = std::move(large.collection);
  if (large.listed != Large::kUnlisted) {
    std::vector<Large*>& bucket = dirty_collections_[collection->bucket()];
    bucket.back()->listed = large.listed;
    bucket[large.listed] = bucket.back();
    bucket.pop_back();
  }
  page_bytes_ -= large.memory_bytes;
  dirty_page_bytes_ -= large.dirty_bytes;
  recent_ = nullptr;
  collections_.erase(at);
  return collection;
}

// No key row names it any more. A few pages are freed at once, many slice by slice, and those that a job reads when it
// has ended; from the rows the flush finds what LMDB has to forget.
void Keyspace::drop_collection(uint64_t generation) {
  constexpr size_t kAtOnce = 4;
  const auto found = collections_.find(generation);
  if (found == collections_.end()) {
    kept_sizes_.erase(generation);
    return;
  }
  std::unique_ptr<Collection> collection = take_out(found);
  if (collection->flushing()) {
    dropped_in_flush_.push_back(std::move(collection));
  } else if (collection->drop(kAtOnce)) {
    dropped_.push_back(std::move(collection));
  }
}

// About so many pages. True while there are more.
bool Keyspace::free_dropped(size_t pages) {
  for (; !dropped_.empty() && pages > 0; dropped_.pop_back()) {
    Collection& collection = *dropped_.back();
    const uint64_t bytes = collection.memory_bytes();
    if (collection.drop(pages)) return true;
    pages -= std::min<uint64_t>(pages, pages_in(bytes));
  }
  return !dropped_.empty();
}

void Keyspace::evict_pages(size_t pages) {
  auto at = collections_.lower_bound(evicted_generation_);
  for (size_t left = collections_.size(); left > 0 && pages > 0 && memory_bytes() > options_.cache_bytes; --left) {
    if (at == collections_.end()) at = collections_.begin();
    const auto passed = at++;
    Large& large = passed->second;
    const uint64_t before = large.memory_bytes;
    large.collection->evict(pages);
    account_pages(large);
    pages -= std::min<uint64_t>(pages, pages_in(before - large.memory_bytes));
    if (!large.collection->idle()) continue;
    CollectionSize& size = large.collection->size();
    if (size.complete ? keeps_sizes_ : size.in_progress())
      kept_sizes_[passed->first] = {large.database, std::move(size)};
    take_out(passed);
  }
  evicted_generation_ = at == collections_.end() ? 0 : at->first;
}

// --- the join

// False: what the key is, or becomes, is no collection of one kind.
bool Keyspace::join_collection(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  CollectionForm form;
  RowStanding before;
  const bool present = target.row && !target.row->absent();
  if (present) {
    if (!parse_collection_form(target.row->payload(), form)) return false;
    before = standing_of(form);
  }
  const std::optional<ElementKind> kind = collection_put_by(effect);
  const bool anew = !present || (effect.remove && form.covered_by(head.context, logs_));
  if (!present && !kind) return false;
  if (!puts_only(effect, anew && kind ? *kind : form.kind) || !logs_.index_of(head.dot.log)) return false;
  if (present && replay == Replay::kYes && form.contains(head.dot, logs_)) return true;
  if (anew) {
    if (!logs_.index_all(applied_)) return false;
    if (form.large) drop_collection(form.generation);
    const ElementKind old = form.kind;
    form = {};
    form.kind = kind.value_or(old);
  }
  InlineElements small(form);
  // Every element that comes looks through all inline ones, so many go to pages at once.
  const bool spread = !form.large && puts_many(effect);
  Elements& elements = spread       ? move_to_pages(target, form, small)
                       : form.large ? static_cast<Elements&>(*large_of(form, target.row->sort_key).collection)
                                    : small;
  CollectionJoin join(form, elements, logs_, target.hash, applied_);
  if (join.apply(effect, head, replay) || (anew && present) || spread) store_collection(target, form, elements, before);
  return true;
}

void Keyspace::store_collection(Target& target, CollectionForm& form, Elements& elements, const RowStanding& before) {
  if (form.count == 0) {
    if (form.has_ttl) {
      general_payload(collection_state(form, elements, logs_), payload_);
      store_payload(target, payload_, before, standing_of(payload_, target.hash, logs_));
    } else if (target.row) {
      store_absent(target, before);
    }
    if (form.large) drop_collection(form.generation);
    return;
  }
  if (!form.large && !fits_inline(form)) move_to_pages(target, form, elements);
  if (form.large) {
    Large& large = *find_large(form.generation);
    large.collection->describe(form);
    account_pages(large);
  }
  payload_.clear();
  append_collection_form(form, payload_);
  store_payload(target, payload_, before, standing_of(form));
}

void Keyspace::install_more(Database database, std::string_view key, const KeyState& state) try {
  Target target = target_of(database, key);
  CollectionForm form;
  if (!target.row || !parse_collection_form(target.row->payload(), form)) {
    // All elements that came before were removed since. What may be left is a TTL.
    KeyState all;
    std::vector<WantedRow> missing;
    while (target.row && !target.row->absent() && !decode(*target.row, all, missing)) read_now(missing);
    for (const ElementState& element : state.elements()) all.add(element);
    return store_state(target, all, applied_);
  }
  const RowStanding before = standing_of(form);
  InlineElements small(form);
  Elements& elements = form.large ? static_cast<Elements&>(*large_of(form, target.row->sort_key).collection)
                                  : move_to_pages(target, form, small);
  CollectionJoin join(form, elements, logs_, target.hash, applied_);
  for (const ElementState& element : state.elements()) join.install(element);
  store_collection(target, form, elements, before);
} catch (const DamagedData&) {
  erase_row(database, key);  // it is half changed
  throw;
}

// False: the state is no collection, or newer than as_of (a row that LMDB had is replayed to).
bool Keyspace::store_as_collection(Target& target, const KeyState& state, const Clock& as_of,
                                   const RowStanding& before) {
  CollectionForm form;
  bool any = false;
  for (const ElementState& element : state.elements()) {
    if (!contains_all(as_of, element)) return false;
    if (element.kind == ElementKind::kTtl) continue;
    if (!is_collection(element.kind) || (any && element.kind != form.kind)) return false;
    form.kind = element.kind;
    any = true;
  }
  if (!any || as_of.empty() || !logs_.index_all(as_of)) return false;
  InlineElements small(form);
  const bool many = state.elements().size() > kMaxInline + 1;
  Elements& elements = many ? static_cast<Elements&>(*new_large(target, form).collection) : small;
  CollectionJoin join(form, elements, logs_, target.hash, as_of);
  for (const ElementState& element : state.elements()) join.install(element);
  store_collection(target, form, elements, before);
  return true;
}

}  // namespace capstan::lmdb_store
