#include "lmdb-store/keyspace/key_join.h"

#include <algorithm>
#include <optional>

#include "base/check.h"
#include "lmdb-store/collections/inline_batch.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/stored_string.h"
#include "quorum/model/blind_increment.h"
#include "quorum/model/element_value.h"
#include "quorum/model/version.h"

namespace capstan::lmdb_store {

namespace {

using Action = ElementEffect::Action;

// Whether the effect puts more elements than an inline collection can hold.
bool puts_many(const KeyEffect& effect) {
  if (effect.elements.size() <= kMaxInline) return false;
  const auto puts = [](const ElementEffect& element) {
    return element.action == Action::kPut && element.kind != ElementKind::kTtl;
  };
  return static_cast<uint64_t>(std::count_if(effect.elements.begin(), effect.elements.end(), puts)) > kMaxInline;
}

}  // namespace

void KeyJoin::apply(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  KeyTarget target = rows_.target(effect.database, effect.key);
  if (!join_string(target, effect, head, replay)) join_other_forms(target, effect, head, replay);
}

void KeyJoin::join_other_forms(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (effect.remove && !effect.elements.empty() && target.present() &&
      is_collection(target.row->payload()) != collection_put_by(effect).has_value()) {
    remove_other_type(target, head, replay);
    if (join_string(target, effect, head, replay)) return;
  }
  if (join_collection(target, effect, head, replay) || join_long_string(target, effect, head, replay)) return;
  join_general(target, effect, head, replay);
}

// When an effect replaces a value by one of another type, the old value is removed first, if none of it can survive.
// The general join would read all of a large collection, or search for each new element among all the others.
void KeyJoin::remove_other_type(KeyTarget& target, const RecordHead& head, Replay replay) {
  const KeyEffect removal{.database = target.database, .remove = true, .key = target.key, .elements = {}};
  StringForm text;
  CollectionForm collection;
  if (parse_string_form(target.row->payload(), text)) {
    join_string(target, removal, head, replay);
  } else if (parse_collection_form(target.row->payload(), collection)) {
    if (!collection.covered_by(head.context, logs_)) return;
    if (replay == Replay::kYes && collection.contains(head.dot, logs_)) return;
    join_collection(target, removal, head, replay);
  }
}

bool KeyJoin::covered_by(const StringForm& form, const Clock& context) const {
  if (!context.covers(Dot{logs_.at(form.dot.log), form.dot.number})) return false;
  return !form.has(kShapeTtl) || context.covers(Dot{logs_.at(form.ttl_dot.log), form.ttl_dot.number});
}

// Whether a row from LMDB already contains the record, so that a replay can skip it. Rows are flushed whole, so a row
// that refers to a later record of the same log does. A false negative is harmless: the record that removed the
// replayed version removes it again. Skipping is safe only if rows are ahead of the clock in no other log, because the
// replay could otherwise have added a version that this record removes.
bool KeyJoin::contains(const StringForm& form, const Dot& dot) const {
  if (dot.log != meta_.log_ahead()) return false;
  const auto reaches = [&](const LogNumber& version, uint64_t last_amendment) {
    return std::max(version.number, last_amendment) >= dot.number && logs_.at(version.log) == dot.log;
  };
  return reaches(form.dot, form.amended_last) || (form.has(kShapeTtl) && reaches(form.ttl_dot, 0));
}

bool KeyJoin::contains(const KeyState& state, const Dot& dot) const {
  if (dot.log != meta_.log_ahead()) return false;
  const auto reaches = [&](const Version& version) {
    const auto amended = [&](const Amendment& amendment) {
      return amendment.log == dot.log && amendment.last >= dot.number;
    };
    return (version.dot.log == dot.log && version.dot.number >= dot.number) ||
           std::any_of(version.amendments.begin(), version.amendments.end(), amended);
  };
  return std::any_of(state.elements().begin(), state.elements().end(), [&](const ElementState& element) {
    return std::any_of(element.versions.begin(), element.versions.end(), reaches);
  });
}

// Handles a key that is absent or has the compact form, both before and after. The context must cover the old
// versions, so that puts and removals leave no siblings.
bool KeyJoin::join_string(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  const bool present = target.present();
  StringForm old;
  if (present && !parse_string_form(target.row->payload(), old)) return false;
  if (present && replay == Replay::kYes && contains(old, head.dot)) return true;
  if (present && !covered_by(old, head.context)) return false;
  const RowStanding before = present ? standing_of(old, target.hash, logs_) : RowStanding{};
  bool exists = present && !effect.remove;
  StringForm form = exists ? old : StringForm{};
  const ElementEffect* new_splice = nullptr;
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
      if (!exists || !amend_string(form, element, head, replay, *log)) return false;
      if (element.action == Action::kSplice && !contained) new_splice = &element;
    } else {
      return false;
    }
  }
  if (form.has(kShapeTtl) && (!exists || form.hides_ttl())) return false;
  if (present && old.has(kShapeChunked) && !(form.has(kShapeChunked) && form.generation == old.generation)) {
    chunks_.drop(*target.row);
  }
  if (!exists) {
    if (target.row) writer_.store_absent(target, before);
    return true;
  }
  if (new_splice != nullptr) {
    writer_.splice_string(target, form, new_splice->offset, new_splice->value, before);
  } else {
    writer_.store_string(target, form, before);
  }
  return true;
}

// Applies the Raft log's increment or splice of its own version to the form. The caller writes a splice's bytes.
bool KeyJoin::amend_string(StringForm& form, const ElementEffect& effect, const RecordHead& head, Replay replay,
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
    if (form.has(kShapeChunked)) return false;
    amended_value_.assign(form.value);
    add_in_place(ElementKind::kString, amended_value_, effect.addend);
    form.value = amended_value_;
  } else if (!form.has(kShapeChunked)) {
    if (std::max<uint64_t>(form.value.size(), effect.offset + effect.value.size()) > kChunkBytes) return false;
  }
  form.shape |= kShapeAmended;
  form.amended_last = head.dot.number;
  return true;
}

// Handles a key that is absent or a collection of one kind, both before and after.
bool KeyJoin::join_collection(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  CollectionForm form;
  RowStanding before;
  const bool present = target.present();
  if (present) {
    if (!parse_collection_form(target.row->payload(), form)) return false;
    before = standing_of(form);
  }
  const std::optional<ElementKind> kind = collection_put_by(effect);
  const bool starts_empty = !present || (effect.remove && form.covered_by(head.context, logs_));
  if (!present && !kind) return false;
  if (!puts_only(effect, starts_empty && kind ? *kind : form.kind) || !logs_.index_of(head.dot.log)) return false;
  if (present && replay == Replay::kYes && form.contains(head.dot, logs_)) return true;
  if (starts_empty) {
    if (!logs_.index_all(meta_.applied())) return false;
    if (form.large) collections_.drop(form.generation);
    const ElementKind old = form.kind;
    form = {};
    form.kind = kind.value_or(old);
  }
  InlineElements small(form);
  // So many puts cannot stay inline, so they go to pages from the start.
  const bool moves = !form.large && puts_many(effect);
  std::optional<InlineBatch> batch;
  if (!form.large && !moves && effect.elements.size() >= InlineBatch::kMinChanges)
    batch.emplace(form, effect.elements.size());
  Elements& elements = moves        ? writer_.move_to_pages(target, form, small)
                       : form.large ? static_cast<Elements&>(collections_.open(form, target.row->sort_key))
                       : batch      ? static_cast<Elements&>(*batch)
                                    : small;
  CollectionJoin join(form, elements, logs_, target.hash, meta_.applied());
  const bool changed = join.apply(effect, head, replay);
  if (batch) batch->pack();
  if (changed || (starts_empty && present) || moves) writer_.store_collection(target, form, elements, before);
  return true;
}

bool KeyJoin::join_long_string(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (!StoredString::can_open(target.row)) return false;
  StoredString string(chunks_, *target.row);
  if (replay == Replay::kYes && contains(string.outline(), head.dot)) return true;
  if (effect.remove) {
    KeyState rest = string.outline();
    rest.apply_clear(head.context);
    if (rest.exists()) return false;
    writer_.store_state(target, rest);
    apply(effect, head, replay);
    return true;
  }
  if (!string.join(effect, head, replay)) return false;
  writer_.store_outline(target, string, standing_of(target.row, target.hash, logs_));
  return true;
}

void KeyJoin::join_general(KeyTarget& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  KeyState state;
  if (target.present()) {
    CollectionForm form;
    const bool collection = parse_collection_form(target.row->payload(), form);
    if (collection && replay == Replay::kYes && form.contains(head.dot, logs_)) return;  // saves reading all of it
    reader_.decode_now(*target.row, state);
    if (!collection && replay == Replay::kYes && contains(state, head.dot)) return;
  }
  state.apply(effect, head, replay);
  Clock as_of = meta_.applied();
  as_of.set(head.dot.log, head.dot.number);
  writer_.store_state(target, state, as_of);
}

}  // namespace capstan::lmdb_store
