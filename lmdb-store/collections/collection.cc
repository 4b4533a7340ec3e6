#include "lmdb-store/collections/collection.h"

#include <algorithm>
#include <bit>

#include "base/bytes.h"
#include "base/check.h"

namespace capstan::lmdb_store {

namespace {

// A field with a deadline also has an entry in the index.
uint64_t stored_size(ElementKind kind, std::string_view id, const ElementView& element) {
  const uint64_t indexed = element.deadline.at_ms != kNeverExpires ? element_size(kind, id, {}) : 0;
  return element_size(kind, id, element.value) + indexed;
}

}  // namespace

std::string page_row_key(uint64_t generation, uint64_t number) {
  std::string key(16, '\0');
  store_be64(key.data(), generation);
  store_be64(key.data() + 8, number);
  return key;
}

Page* Collection::Pages::load(const PageRef& ref, bool at_once) {
  Result<std::unique_ptr<ReadView>> view = store_.read();
  CHECK(view.ok(), view.error().message);
  const std::string key = page_row_key(generation_, ref.number);
  if (at_once) {
    throw_if_cold(store_, **view, Table::kElements, key);
  } else if (!(*view)->is_cached(Table::kElements, key)) {
    return nullptr;
  }
  const auto row = (*view)->get(Table::kElements, key);
  if (!row) store_.fail_damaged("a page of a collection is missing in LMDB");
  Result<Page*> page = decode_page(ref, *row);
  if (!page) store_.fail_damaged(page.error().message);
  return *page;
}

bool Collection::Pages::prefetch(std::span<const uint64_t> numbers) {
  std::vector<std::string> keys;
  for (const uint64_t number : numbers) keys.push_back(page_row_key(generation_, number));
  const auto view = store_.read();
  if (!view) return false;
  if (ColdReadScope::covers(store_)) {
    if ((*view)->is_cached(Table::kElements, keys.front())) return false;
    throw ColdData{Table::kElements, std::move(keys)};
  }
  (*view)->prefetch(Table::kElements, keys);
  return true;
}

Collection::Collection(Store& store, ElementKind kind, uint64_t generation, size_t bucket)
    : kind_(kind),
      generation_(generation),
      bucket_(bucket),
      pages_(store, generation),
      by_id_(pages_, LeafForm::kElements),
      named_(false) {
  if (kind_ == ElementKind::kJson) by_id_.keep_found_leaves();
  size_.complete = true;
  if (kind == ElementKind::kScore) index_ = std::make_unique<Sequence>(pages_, LeafForm::kPlaces);
}

Collection::Collection(Store& store, const CollectionForm& form, size_t bucket)
    : kind_(form.kind),
      generation_(form.generation),
      bucket_(bucket),
      pages_(store, form.generation),
      by_id_(pages_, LeafForm::kElements, {form.by_id.level, form.by_id.page, form.count}),
      named_(true),
      orphans_from_(form.next_page),
      contested_complete_(!form.may_have_contested_scores()) {
  pages_.set_next_page(form.next_page);
  if (kind_ == ElementKind::kJson) by_id_.keep_found_leaves();
  if (form.ordered_by_score()) {
    index_ = std::make_unique<Sequence>(pages_, LeafForm::kPlaces,
                                        Sequence::Root{form.by_score.level, form.by_score.page, form.count});
  } else if (form.deadlines.count != 0) {
    const Sequence::Root root{form.by_deadline.level, form.by_deadline.page, form.deadlines.count};
    index_ = std::make_unique<Sequence>(pages_, LeafForm::kPlaces, root);
  }
}

void Collection::describe(CollectionForm& form) const {
  const auto tree = [](const Sequence& sequence) {
    const Sequence::Root root = sequence.root();
    return CollectionForm::Tree{root.level, root.number};
  };
  CHECK(form.count == by_id_.count(), "a key row and its pages count differently");
  form.large = true;
  form.generation = generation_;
  form.next_page = pages_.next_page();
  form.by_id = tree(by_id_);
  if (!index_) return;
  (is_sorted_set() ? form.by_score : form.by_deadline) = tree(*index_);
  if (!is_sorted_set()) return;
  if (!contested_complete_) return;
  form.met =
      static_cast<uint8_t>((form.met & ~kMetSiblings) | kMetSiblingsTracked | (contested_.empty() ? 0 : kMetSiblings));
}

void Collection::contested_members(std::vector<std::string>& out) {
  if (!contested_complete_) {
    std::vector<std::string> found;
    ElementsReader::contested_members(found);
    contested_.insert(found.begin(), found.end());
    contested_complete_ = true;
  }
  out.insert(out.end(), contested_.begin(), contested_.end());
}

void Collection::complete(ElementView& element) {
  if (ordered_by_id(kind_)) element.place.id = position_at(element.place, id_);
}

[[gnu::flatten]] bool Collection::find(std::string_view id, ElementView& out) {
  if (by_id_.find(place_of(id), out, {}) != Sequence::Answer::kYes) return false;
  if (is_sorted_set()) score_ = score_in(out);
  out.place.id = id;
  return true;
}

void Collection::put(const ElementView& element, const ElementView* old) {
  const std::string_view id = element.place.id;
  ElementView placed = element;
  placed.place = place_of(id);
  if (is_measured(placed.place))
    size_.bytes += stored_size(kind_, id, element) - (old != nullptr ? stored_size(kind_, id, *old) : 0);
  index_deadline(id, old != nullptr ? old->deadline.at_ms : kNeverExpires, element.deadline.at_ms);
  if (!is_sorted_set()) {
    by_id_.put(placed);
    return;
  }
  const Place old_place = place_by_score(score_, id);
  ElementView by_score;
  by_score.place = place_by_score(score_in(element), id);
  const bool moves = old == nullptr || old_place.word != by_score.place.word;
  // The waits for these two leaves overlap each other and the work below.
  if (moves && old != nullptr) index_->approach(old_place);
  if (moves) index_->approach(by_score.place);
  by_id_.put(placed);
  if (element.general && has_contested_score(element)) {
    contested_.emplace(id);
  } else if (!contested_.empty()) {
    contested_.erase(std::string(id));
  }
  if (moves && old != nullptr) index_->erase(old_place);
  if (moves) index_->put(by_score);
}

void Collection::erase(const ElementView& old) {
  // Its id is that of find()'s caller.
  const std::string_view id = old.place.id;
  if (!contested_.empty()) contested_.erase(std::string(id));
  const Place place = place_of(id);
  if (is_measured(place)) size_.bytes -= stored_size(kind_, id, old);
  index_deadline(id, old.deadline.at_ms, kNeverExpires);
  by_id_.erase(place);
  if (!is_sorted_set()) return;
  index_->erase(place_by_score(score_, id));
  // A priority queue loses its members in the order of scores, which is a random order of ids.
  if (const std::optional<Place> next = index_->next_in_line()) by_id_.approach(place_of(next->id));
}

inline void Collection::index_deadline(std::string_view id, int64_t before_ms, int64_t after_ms) {
  if (before_ms == after_ms) return;
  if (!index_) index_ = std::make_unique<Sequence>(pages_, LeafForm::kPlaces);
  if (before_ms != kNeverExpires) index_->erase({static_cast<uint64_t>(before_ms), id});
  if (after_ms == kNeverExpires) return;
  ElementView by_deadline;
  by_deadline.place = {static_cast<uint64_t>(after_ms), id};
  index_->put(by_deadline);
}

FieldDeadlines Collection::deadlines() {
  if (!index_ || index_->count() == 0) return {};
  const auto time_at = [this](uint64_t rank) {
    Sequence::Cursor cursor;
    index_->at(rank, cursor, {});
    return static_cast<int64_t>(cursor.element().place.word);
  };
  return {index_->count(), time_at(0), time_at(index_->count() - 1)};
}

uint64_t Collection::count_expired(int64_t now_ms) {
  uint64_t count = 0;
  if (index_) index_->rank({static_cast<uint64_t>(now_ms), {}}, count, {});
  return count;
}

void Collection::visit_expired(int64_t now_ms, IdVisitor f) {
  if (!index_) return;
  Sequence::Cursor cursor;
  for (auto answer = index_->at(0, cursor, {}); answer == Sequence::Answer::kYes; answer = index_->next(cursor, {})) {
    const Place place = cursor.element().place;
    if (place.word >= static_cast<uint64_t>(now_ms) || !f(place.id)) return;
  }
}

void Collection::visit(absl::FunctionRef<void(const ElementView&)> f) {
  visit_from({}, [&](const ElementView& element) {
    f(element);
    return true;
  });
}

[[gnu::flatten]] void Collection::walk(uint64_t rank, bool backwards, Visitor f) {
  Sequence& sequence = ordered();
  Sequence::Cursor cursor;
  if (backwards) rank = std::min(rank, sequence.count() - 1);
  ElementView element;
  for (auto answer = sequence.at(rank, cursor, {}); answer == Sequence::Answer::kYes;) {
    cursor.read(element);
    complete(element);
    if (is_sorted_set()) {
      store_le(score_bytes_, std::bit_cast<uint64_t>(score_of(element.place.word)));
      element.value = {score_bytes_, sizeof score_bytes_};
    }
    if (!f(element)) return;
    answer = backwards ? sequence.previous(cursor, {}) : sequence.next(cursor, {});
  }
}

uint64_t Collection::rank(const Place& place) {
  uint64_t below = 0;
  ordered().rank(place, below, {});
  return below;
}

[[gnu::flatten]] void Collection::visit_from(const Place& place, Visitor f) {
  Sequence::Cursor cursor;
  auto answer = by_id_.seek(place, cursor, {});
  for (ElementView element; answer == Sequence::Answer::kYes; answer = by_id_.next(cursor, {})) {
    cursor.read(element);
    complete(element);
    if (!f(element)) return;
  }
}

void Collection::want(std::string_view id, Missing missing) {
  ElementView unused;
  by_id_.find(place_of(id), unused, missing);
}

void Collection::want_for_join(const ElementEffect& effect, Missing missing) {
  using Action = ElementEffect::Action;
  ElementView old;
  const bool exists = by_id_.find(place_of(effect.id), old, missing) == Sequence::Answer::kYes;
  if (!index_) return;
  const auto want_in_index = [&](const Place& place) {
    ElementView unused;
    index_->find(place, unused, missing);
  };
  if (is_sorted_set()) {
    const double old_score = exists ? score_in(old) : 0;
    if (exists) want_in_index(place_by_score(old_score, effect.id));
    if (effect.action == Action::kAdd && exists) {
      want_in_index(place_by_score(old_score + static_cast<double>(effect.addend.as_real()), effect.id));
    } else if (effect.value.size() == sizeof(double)) {
      want_in_index(place_by_score(std::bit_cast<double>(load_le<uint64_t>(effect.value.data())), effect.id));
    }
    return;
  }
  if (effect.deadline.at_ms != kNeverExpires) want_in_index({static_cast<uint64_t>(effect.deadline.at_ms), effect.id});
  if (!exists || old.deadline.at_ms == kNeverExpires) return;
  want_in_index({static_cast<uint64_t>(old.deadline.at_ms), effect.id});
  // The key's row has the first and the last deadline.
  want_in_index({0, {}});
  want_in_index({UINT64_MAX, {}});
}

ColdData Collection::cold_data(std::span<const MissingPage> missing) const {
  ColdData cold{Table::kElements, {}};
  for (const MissingPage& each : missing) cold.keys.push_back(page_row_key(generation_, each.page.number));
  std::ranges::sort(cold.keys);
  cold.keys.erase(std::unique(cold.keys.begin(), cold.keys.end()), cold.keys.end());
  return cold;
}

void Collection::measure(uint64_t& budget) {
  if (size_.complete || budget == 0) return;
  CollectionSize measured{size_.bytes, true, nullptr};  // size_ stays consistent if a page is damaged
  visit_from(size_.in_progress() ? place_of(*size_.next_id) : Place(), [&](const ElementView& element) {
    if (budget == 0) {
      measured.next_id = std::make_unique<std::string>(element.place.id);
      measured.complete = false;
      return false;
    }
    const uint64_t bytes = stored_size(kind_, element.place.id, element);
    measured.bytes += bytes;
    budget -= std::min(budget, bytes);
    return true;
  });
  size_ = std::move(measured);
}

void Collection::evict(size_t pages) {
  by_id_.evict(pages);
  if (index_) index_->evict(pages);
}

bool Collection::idle() const {
  return !flushing_ && !dirty() && !by_id_.in_memory() && (!index_ || !index_->in_memory());
}

bool Collection::drop(size_t pages) { return by_id_.drop(pages) || (index_ && index_->drop(pages)); }

CollectionJob Collection::begin_flush() {
  CHECK(!flushing_);
  flushing_ = true;
  return {bucket_, generation_, &pages_.begin_flush(), named_, orphans_from_};
}

bool Collection::finish_flush(const CollectionJob& job, bool succeeded, size_t pages) {
  named_ = job.named;
  orphans_from_ = job.orphans_from;
  return flushing_ = pages_.finish_flush(succeeded, pages);
}

}  // namespace capstan::lmdb_store
