#include "server/eval/changed_collection.h"

#include <algorithm>

#include "base/check.h"

namespace capstan {

using lmdb_store::CollectionForm;
using lmdb_store::CollectionJoin;
using lmdb_store::ElementsReader;
using lmdb_store::ElementView;
using lmdb_store::LogDictionary;
using lmdb_store::TableRow;

void ChangedCollection::begin(const CollectionForm& below) {
  form_ = below;
  form_.elements = {};
  elements_.emplace(form_.kind);
  if (form_.has_ttl) {
    ttl_value_below_ = form_.ttl.value;
    ttl_below_ = form_.ttl;
    ttl_below_->value = ttl_value_below_;
  }
  keep_ttl();
}

// The form views what it was made from, or the join that changed it.
void ChangedCollection::keep_ttl() {
  if (!form_.has_ttl) return;
  ttl_ = form_.ttl.value;
  form_.ttl.value = ttl_;
}

void ChangedCollection::lay_over(TableRow* row) {
  if (!elements_) return;
  if (life_since_ != 0 || row == nullptr || row->absent()) return elements_->lay_over(nullptr, 0);
  CHECK(parse_collection_form(row->payload(), row_), "what lies under changes to a collection is none");
  if (row_.large) return elements_->lay_over(&keyspace_.collections().pages(row_, row->sort_key), row_.count);
  elements_->lay_over(&small_.emplace(row_), row_.count);
}

void ChangedCollection::lay_over(ElementsReader& below, uint64_t size) {
  if (elements_ && life_since_ == 0) elements_->lay_over(&below, size);
}

// The record removes what there was, or there was nothing.
bool ChangedCollection::begin_life(const KeyEffect& effect, const RecordHead& head, std::optional<ElementKind> kind) {
  const auto puts = [](const ElementEffect& element) { return element.action == ElementEffect::Action::kPut; };
  if (!kind && std::any_of(effect.elements.begin(), effect.elements.end(), puts)) return false;
  const ElementKind old = form_.kind;
  form_ = {};
  form_.kind = kind.value_or(old);
  elements_.emplace(form_.kind);
  ttl_below_.reset();
  life_since_ = head.dot.number;
  return true;
}

bool ChangedCollection::apply(const KeyEffect& effect, const RecordHead& head) {
  LogDictionary& logs = keyspace_.logs();
  const std::optional<ElementKind> kind = lmdb_store::collection_put_by(effect);
  const bool present = exists() || form_.has_ttl;
  const bool anew = !present || (effect.remove && form_.covered_by(head.context, logs));
  if (!logs.index_of(head.dot.log) || !lmdb_store::puts_only(effect, anew && kind ? *kind : form_.kind)) return false;
  if (anew && !begin_life(effect, head, kind)) return false;
  elements_->set_record(head.dot.number);
  CollectionJoin join(form_, *elements_, logs, key_hash_, keyspace_.meta().applied());
  join.apply(effect, head, Replay::kNo);
  keep_ttl();
  return true;
}

bool ChangedCollection::change(const ElementEffect& effect, const RecordHead& head) {
  const bool of_ttl = effect.kind == ElementKind::kTtl;
  if (!elements_ || (!of_ttl && effect.kind != form_.kind)) return false;
  ElementView below;
  const ElementView* original = ttl_below_ ? &*ttl_below_ : nullptr;
  if (!of_ttl) {
    ElementsReader* const base = elements_->base();
    original = base != nullptr && base->find(effect.id, below) ? &below : nullptr;
  }
  CollectionJoin join(form_, *elements_, keyspace_.logs(), key_hash_, keyspace_.meta().applied());
  join.replace(effect, original, head);
  keep_ttl();
  return true;
}

void ChangedCollection::applied(const KeyEffect& effect, uint64_t number) {
  if (life_since_ <= number) life_since_ = 0;
  elements_->base_changed();
  for (const ElementEffect& element : effect.elements) elements_->settle(element.id, number);
}

KeyState ChangedCollection::state() {
  if (!elements_) return {};
  return collection_state(form_, *elements_, keyspace_.logs());
}

}  // namespace capstan
