#include "quorum/model/key_state.h"

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/check.h"
#include "quorum/model/element_value.h"
#include "quorum/model/mutant.h"

namespace capstan {

namespace {

ElementState* find_element(std::vector<ElementState>& elements, ElementKind kind, std::string_view id) {
  const auto at = std::find_if(elements.begin(), elements.end(),
                               [&](const ElementState& e) { return e.kind == kind && e.id == id; });
  return at == elements.end() ? nullptr : &*at;
}

// What no sequence of joins makes is none.
bool is_element(const ElementState& element) {
  if (element.versions.empty() || (!has_id(element.kind) && !element.id.empty())) return false;
  return std::all_of(element.versions.begin(), element.versions.end(), [&](const Version& version) {
    const bool is_number = version.additive || !version.amendments.empty();
    const auto patched = [](const Amendment& amendment) { return !amendment.bits.empty(); };
    if (element.kind != ElementKind::kString &&
        std::any_of(version.amendments.begin(), version.amendments.end(), patched))
      return false;
    if (element.kind != ElementKind::kField && !version.deadline.is_default()) return false;
    return is_value_of(element.kind, version.value) && (!is_number || holds_numbers(element.kind)) &&
           fits_origin(version.origin, element.kind, version.additive, version.value);
  });
}

bool names_an_element_twice(const std::vector<ElementState>& elements) {
  constexpr size_t kCompared = 8;  // up to here, comparing all with all needs no memory and is as fast
  if (elements.size() <= kCompared) {
    for (size_t i = 1; i < elements.size(); ++i) {
      const auto same = [&](const ElementState& e) { return e.kind == elements[i].kind && e.id == elements[i].id; };
      if (std::any_of(elements.begin(), elements.begin() + static_cast<ptrdiff_t>(i), same)) return true;
    }
    return false;
  }
  absl::flat_hash_set<std::pair<ElementKind, std::string_view>> seen;
  seen.reserve(elements.size());
  return std::any_of(elements.begin(), elements.end(),
                     [&](const ElementState& e) { return !seen.emplace(e.kind, e.id).second; });
}

// The SET that wrote this version of the TTL in the same record, or nullptr.
const Version* set_that_wrote(const Version& ttl, const Versions& strings) {
  const auto wrote = [&](const Version& text) { return text.origin == Origin::kSet && text.dot == ttl.dot; };
  const auto* const found = std::find_if(strings.begin(), strings.end(), wrote);
  return found == strings.end() ? nullptr : found;
}

// Equal timestamps of two SETs are ordered by dot, like their values. Any other TTL wins a tie: it may repeat the
// SET's own.
bool set_clears(const Version& set, const Version& ttl, const Versions& strings) {
  if (set.hlc != ttl.hlc) return set.hlc > ttl.hlc;
  return set.dot > ttl.dot && set_that_wrote(ttl, strings) != nullptr;
}

void keep_newest(const Version*& newest, const Version& version) {
  if (newest == nullptr || std::tie(version.hlc, version.dot) > std::tie(newest->hlc, newest->dot)) newest = &version;
}

}  // namespace

const ElementState* KeyState::find(ElementKind kind, std::string_view id) const {
  return find_element(const_cast<KeyState*>(this)->elements_, kind, id);
}

void KeyState::apply(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  constexpr size_t kSearchedLinearly = 16;
  if (effect.remove) apply_clear(head.context);
  if (effect.elements.size() > kSearchedLinearly) return apply_many(effect, head, replay);
  for (const ElementEffect& part : effect.elements) {
    ElementState* element = find_element(elements_, part.kind, part.id);
    if (element == nullptr) {
      if (part.action != ElementEffect::Action::kPut) continue;  // nothing else makes an element
      element = &elements_.emplace_back(ElementState{part.kind, std::string(part.id), {}});
    }
    join_element(element->versions, part, head, replay);
    if (element->versions.empty()) elements_.erase(elements_.begin() + (element - elements_.data()));
  }
}

// Takes linear time, also when a record removes a large collection that lost a type conflict.
void KeyState::apply_many(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  elements_.reserve(elements_.size() + effect.elements.size());  // the index points into it
  absl::flat_hash_map<std::pair<ElementKind, std::string_view>, ElementState*> index;
  for (ElementState& element : elements_) index[{element.kind, element.id}] = &element;
  for (const ElementEffect& part : effect.elements) {
    ElementState*& element = index[{part.kind, part.id}];
    if (element == nullptr) element = &elements_.emplace_back(ElementState{part.kind, std::string(part.id), {}});
    join_element(element->versions, part, head, replay);
  }
  std::erase_if(elements_, [](const ElementState& element) { return element.versions.empty(); });
}

void KeyState::splice_more(const Dot& version, uint64_t offset, std::string_view bytes) {
  ElementState* const text = find_element(elements_, ElementKind::kString, {});
  CHECK(text != nullptr, "there is no string to splice");
  Versions& versions = text->versions;
  const auto at = std::find_if(versions.begin(), versions.end(), [&](const Version& v) { return v.dot == version; });
  CHECK(at != versions.end(), "there is no such version to splice");
  splice(at->value, offset, bytes);
}

void KeyState::apply_clear(const Clock& context) {
  std::erase_if(elements_, [&](ElementState& element) {
    join_removal(element.versions, context);
    return element.versions.empty();
  });
}

bool KeyState::exists() const {
  return std::any_of(elements_.begin(), elements_.end(),
                     [](const ElementState& element) { return element.kind != ElementKind::kTtl; });
}

ElementKind KeyState::visible_kind() const {
  const ElementState* newest = nullptr;
  std::tuple<Hlc, Dot, ElementKind> highest;
  for (const ElementState& element : elements_) {
    if (element.kind == ElementKind::kTtl) continue;
    for (const Version& version : element.versions) {
      const std::tuple rank(version.hlc, version.dot, element.kind);
      if (newest == nullptr || rank > highest) {
        newest = &element;
        highest = rank;
      }
    }
  }
  CHECK(newest != nullptr, "a key that does not exist has no type");
  return newest->kind;
}

bool KeyState::has_type_conflict() const {
  unsigned kinds = 0;
  for (const ElementState& element : elements_) {
    if (element.kind != ElementKind::kTtl) kinds |= 1U << static_cast<unsigned>(element.kind);
  }
  return (kinds & (kinds - 1)) != 0;
}

std::optional<TtlWrite> KeyState::ttl() const {
  static const Versions kNone;
  const ElementState* const text = mutant(Mutant::kSetKeepsConcurrentTtl) ? nullptr : find(ElementKind::kString);
  const ElementState* const times = find(ElementKind::kTtl);
  const Versions& strings = text != nullptr ? text->versions : kNone;
  // A SET that lost a type conflict neither sets nor clears the TTL.
  const bool is_string = text != nullptr && visible_kind() == ElementKind::kString;
  const Version* time = nullptr;
  for (const Version& version : times != nullptr ? times->versions : kNone) {
    if (is_string || set_that_wrote(version, strings) == nullptr) keep_newest(time, version);
  }
  const Version* set = nullptr;
  for (const Version& version : strings) {
    if (is_string && version.origin == Origin::kSet) keep_newest(set, version);
  }
  if (set != nullptr && (time == nullptr || set_clears(*set, *time, strings))) return TtlWrite{kNeverExpires, set->hlc};
  if (time == nullptr) return std::nullopt;
  return TtlWrite{time_in(time->value), time->hlc};
}

int64_t KeyState::expire_at_ms() const {
  return find(ElementKind::kTtl) == nullptr ? kNeverExpires : ttl().value_or(TtlWrite{}).expire_at_ms;
}

bool KeyState::expired(int64_t now_ms) const {
  const int64_t expire_at = expire_at_ms();
  if (expire_at == kNeverExpires || expire_at >= now_ms || !exists()) return false;
  const auto lives_on = [&](const ElementState& element) {
    return element.kind != ElementKind::kTtl &&
           std::any_of(element.versions.begin(), element.versions.end(),
                       [&](const Version& version) { return version.hlc.ms() > expire_at; });
  };
  return mutant(Mutant::kLateTtl) || std::none_of(elements_.begin(), elements_.end(), lives_on);
}

uint64_t KeyState::count(ElementKind kind) const {
  return static_cast<uint64_t>(std::ranges::count(elements_, kind, &ElementState::kind));
}

FieldDeadlines KeyState::field_deadlines() const {
  FieldDeadlines deadlines;
  for (const ElementState& element : elements_) {
    if (element.kind == ElementKind::kField) deadlines.add(deadline_of(element.versions));
  }
  return deadlines.count != 0 && visible_kind() == ElementKind::kField ? deadlines : FieldDeadlines();
}

uint64_t KeyState::digest(uint64_t key_hash) const {
  uint64_t sum = 0;
  for (const ElementState& element : elements_) {
    for (const Version& version : element.versions) {
      sum += version_digest(key_hash, element.kind, element.id, version);
    }
  }
  return sum;
}

bool operator==(const KeyState& a, const KeyState& b) {
  return a.elements_.size() == b.elements_.size() &&
         std::all_of(a.elements_.begin(), a.elements_.end(), [&](const ElementState& element) {
           const ElementState* const other = b.find(element.kind, element.id);
           return other != nullptr && *other == element;
         });
}

void KeyState::encode(Encoder& out) const {
  out.varint(elements_.size());
  for (const ElementState& element : elements_) {
    out.u8(static_cast<uint8_t>(element.kind));
    out.bytes(element.id);
    encode_versions(element.versions, out);
  }
}

bool KeyState::decode(Decoder& in, KeyState& out) {
  out.elements_.clear();
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) {
    ElementState& element = out.elements_.emplace_back();
    const uint8_t kind = in.u8();
    element.kind = static_cast<ElementKind>(kind);
    element.id = in.bytes();
    decode_versions(in, element.versions);
    if (kind >= kElementKinds || !is_element(element)) in.fail();
  }
  if (names_an_element_twice(out.elements_)) in.fail();
  return in.ok();
}

}  // namespace capstan
