#include "quorum/model/effects.h"

#include <algorithm>
#include <cstring>
#include <functional>

#include "base/check.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/element_value.h"
#include "quorum/model/float_error.h"
#include "quorum/model/join.h"
#include "quorum/model/mutant.h"
#include "quorum/model/splice_list.h"

namespace capstan {

namespace {

using Action = ElementEffect::Action;

// What the builder keeps between commands: more than this is given back.
constexpr size_t kKeptKeys = 1024;

bool only_removes_by_dot(const ElementEffect& effect) { return effect.action == Action::kRemove && effect.has_over; }

uint64_t splice_end(const ElementEffect& splice) { return splice.offset + splice.value.size(); }

// As the builder keeps it: in normal form, and with a value that is nobody's yet.
void make_own(ElementEffect& effect) {
  effect.amended = 0;
  if (effect.has_over) add_dots(effect.over, {});
}

// Gives `earlier` another action, and keeps what it removes and binds.
void replace_action(ElementEffect& earlier, ElementEffect effect) {
  effect.amended = 0;
  effect.has_over = earlier.has_over;
  effect.over = std::move(earlier.over);
  effect.binds = std::move(earlier.binds);
  earlier = std::move(effect);
}

bool overlap_or_touch(const ElementEffect& a, const ElementEffect& b) {
  return a.offset <= splice_end(b) && b.offset <= splice_end(a);
}

// Whether a record of that log may add a + b in place of a and then b. Integers must not saturate. Log R rounds after
// each float, so it never combines them; a writer does, unless rounding distorts b.
bool may_sum(const Number& a, const Number& b, LogId log) {
  if (a.is_real() || b.is_real())
    return !log.agreed() && is_tolerable_error((a + b).as_real() - a.as_real() - b.as_real(), b.as_real());
  int64_t sum;
  return !__builtin_add_overflow(a.as_integer(), b.as_integer(), &sum);
}

bool starts_before(std::string_view a, std::string_view b) { return std::less<>()(a.data(), b.data()); }

// `ranges` is sorted by address.
bool lies_in(const std::vector<std::string_view>& ranges, std::string_view bytes) {
  const auto after = std::upper_bound(ranges.begin(), ranges.end(), bytes, starts_before);
  return after != ranges.begin() && std::less<>()(bytes.data(), after[-1].data() + after[-1].size());
}

void replace_dot(DotList& dots, Dot from, Dot to) {
  if (dots.erase(from)) add_dots(dots, {to});
}

}  // namespace

void Effects::clear(Database database) {
  auto& keys = record_.keys;
  if (std::erase_if(keys, [&](const KeyEffect& effect) { return effect.database == database; }) != 0) rebuild_indexes();
  auto& clears = record_.clears;
  const auto at = std::lower_bound(clears.begin(), clears.end(), database);
  if (at == clears.end() || *at != database) clears.insert(at, database);
}

void Effects::remove(Database database, std::string_view name) {
  KeyEffect& effect = key(database, name);
  effect.remove = true;
  if (!mutant(Mutant::kNoNetEffect)) drop_elements(static_cast<size_t>(&effect - record_.keys.data()));
}

// Call it after an entry was added, while no reference into the list is held.
template <typename List>
void Effects::grow_once(List& list) const {
  constexpr size_t kManyEntries = 1024;
  if (list.size() == list.capacity() && list.size() >= kManyEntries && expected_arguments_ > list.size()) [[unlikely]]
    list.reserve(list.size() + expected_arguments_);
}

// A list that is longer already grows in its usual steps, so that many commands on one key take linear time.
void Effects::reserve_elements(Database database, std::string_view name, size_t count) {
  const ptrdiff_t index = key_index(database, name);
  if (index < 0) return;
  auto& elements = record_.keys[static_cast<size_t>(index)].elements;
  if (elements.size() > count) return;
  constexpr size_t kTtlElements = 1;
  elements.reserve(elements.size() + count + kTtlElements);
  if (count > kScanned) elements_.reserve_more(count + kScanned);
}

[[gnu::flatten]] bool Effects::element(Database database, std::string_view name, const ElementEffect& effect) {
  added_bytes_ += sizeof effect + effect.value.size();
  KeyEffect& target = key(database, name);
  const auto index = static_cast<size_t>(&target - record_.keys.data());
  const ptrdiff_t position = target.elements.size() > kScanned
                                 ? elements_.find_or_add(record_, index, effect.kind, effect.id)
                                 : element_index(index, effect.kind, effect.id);
  if (position >= 0 && !mutant(Mutant::kNoNetEffect)) {
    ElementEffect& earlier = target.elements[static_cast<size_t>(position)];
    const bool was_written = earlier.action != Action::kRemove;
    extend(earlier, effect);
    return was_written;
  }
  ElementEffect& added = target.elements.emplace_back(effect);
  make_own(added);
  ++added_elements_;
  if (target.elements.size() == kScanned + 1) {
    index_elements(index);
  } else if (target.elements.size() > kScanned) {
    grow_once(target.elements);
  }
  return false;
}

void Effects::extend_by_dot(ElementEffect& earlier, const ElementEffect& effect) const {
  CHECK(!effect.amends(), "removal by dot and amend are passed separately");
  const bool removed_all = !earlier.amends() && !earlier.has_over;
  if (!removed_all) {
    earlier.has_over = true;
    add_dots(earlier.over, effect.over);
    if (!effect.binds.empty()) earlier.binds = effect.binds;
  }
  const bool removes_own_put = earlier.over.erase(record_.dot);
  if (effect.action != Action::kPut && !removes_own_put) return;
  earlier.binds.erase(record_.dot);
  replace_action(earlier, effect);
}

void Effects::extend(ElementEffect& earlier, const ElementEffect& effect) {
  if (effect.has_over) return extend_by_dot(earlier, effect);
  if (!effect.amends()) {
    earlier = effect;
    make_own(earlier);
    return;
  }
  CHECK(extends(earlier, effect), "an amend that may_amend() refuses");
  if (only_removes_by_dot(earlier)) return replace_action(earlier, effect);
  if (effect.action == Action::kAssign) {
    earlier.value = effect.value;
    earlier.amended = 0;
    return;
  }
  if (effect.action == Action::kExpire) {
    earlier.deadline = {earlier.action == Action::kPut ? Hlc() : effect.deadline.changed, effect.deadline.at_ms};
    return;
  }
  if (effect.action == Action::kAdd) {
    if (earlier.action == Action::kExpire) {
      earlier.action = Action::kAdd;
      earlier.addend = effect.addend;
    } else if (earlier.action == Action::kAdd) {
      earlier.addend = earlier.addend + effect.addend;
    } else {
      std::string& value = own_value(earlier);
      add_in_place(earlier.kind, value, effect.addend);
      earlier.value = value;
    }
    return;
  }
  std::string& value = own_value(earlier);
  if (earlier.action == Action::kSplice && !overlap_or_touch(earlier, effect)) {
    append_splice(value, std::exchange(earlier.offset, 0), std::exchange(value, {}));
    earlier.action = Action::kSplices;
  }
  const uint64_t from = earlier.action == Action::kSplice ? earlier.offset : 0;
  if (effect.action == Action::kBits) {
    add_bit_patch(value, effect.value);
  } else if (earlier.action == Action::kSplices) {
    append_splice(value, effect.offset, effect.value);
  } else if (effect.offset < from) {
    // Both touch, so what the later one does not cover is the earlier one's end.
    const uint64_t covered = splice_end(effect) - from;
    value.replace(0, std::min<size_t>(covered, value.size()), effect.value);
    earlier.offset = effect.offset;
  } else {
    splice(value, effect.offset - from, effect.value);
  }
  earlier.value = value;
}

bool Effects::may_amend(Database database, std::string_view name, const ElementEffect& amend) const {
  if (amend.action == Action::kSplice && splice_end(amend) > kMaxValueBytes) return false;
  const ElementEffect* const earlier = find(database, name, amend.kind, amend.id);
  return earlier == nullptr || extends(*earlier, amend);
}

bool Effects::may_assign(Database database, std::string_view name, const ElementEffect& amend) const {
  if (!record_.dot.log.agreed() || (amend.action == Action::kSplice && splice_end(amend) > kMaxValueBytes))
    return false;
  const ElementEffect* const earlier = find(database, name, amend.kind, amend.id);
  return earlier != nullptr && (earlier->action == Action::kAdd || earlier->splices()) &&
         earlier->anchor == amend.anchor;
}

void Effects::assign(Database database, std::string_view name, const ElementEffect& amend, std::string_view value) {
  const auto index = static_cast<size_t>(key_index(database, name));
  ElementEffect& earlier =
      record_.keys[index].elements[static_cast<size_t>(element_index(index, amend.kind, amend.id))];
  replace_action(earlier, {.action = Action::kAssign,
                           .kind = earlier.kind,
                           .id = earlier.id,
                           .value = keep(value),
                           .anchor = earlier.anchor,
                           .deadline = earlier.deadline});
}

bool Effects::extends(const ElementEffect& earlier, const ElementEffect& amend) const {
  if (only_removes_by_dot(earlier)) return true;
  if (earlier.action == Action::kPut) {
    return amend.anchor == record_.dot && (amend.action == Action::kBits) == (earlier.origin == Origin::kBitmap);
  }
  if (earlier.action == Action::kAssign) return amend.action != Action::kBits && earlier.anchor == amend.anchor;
  if (earlier.action == Action::kExpire || amend.action == Action::kExpire) return earlier.anchor == amend.anchor;
  if (earlier.splices() && amend.action == Action::kSplice) return earlier.anchor == amend.anchor;
  if (earlier.action != amend.action || earlier.anchor != amend.anchor) return false;
  return amend.action == Action::kBits || may_sum(earlier.addend, amend.addend, record_.dot.log);
}

const ElementEffect* Effects::find(Database database, std::string_view name, ElementKind kind,
                                   std::string_view id) const {
  const ptrdiff_t index = key_index(database, name);
  if (index < 0) return nullptr;
  const ptrdiff_t at = element_index(static_cast<size_t>(index), kind, id);
  return at < 0 ? nullptr : &record_.keys[static_cast<size_t>(index)].elements[static_cast<size_t>(at)];
}

const KeyEffect* Effects::find(Database database, std::string_view name) const {
  const ptrdiff_t index = key_index(database, name);
  return index < 0 ? nullptr : &record_.keys[static_cast<size_t>(index)];
}

bool Effects::clears(Database database) const { return std::ranges::contains(record_.clears, database); }

std::string_view Effects::keep(std::string_view bytes) { return kept_.add(bytes); }

void Effects::own_bytes() {
  const std::vector<std::string_view> owned = kept_.ranges();
  const auto own = [&](std::string_view& bytes) {
    if (!lies_in(owned, bytes)) bytes = keep(bytes);
  };
  for (KeyEffect& key : record_.keys) {
    own(key.key);
    added_elements_ += key.elements.size();
    for (ElementEffect& element : key.elements) {
      own(element.id);
      if (element.amended == 0) own(element.value);
    }
  }
  added_bytes_ += added_elements_ * sizeof(ElementEffect) + kept_.bytes();
  rebuild_indexes();
}

void Effects::forget(size_t first, absl::FunctionRef<bool(const KeyEffect&)> matches) {
  auto& keys = record_.keys;
  for (size_t i = first; i < keys.size(); ++i) {
    keys_.erase(std::pair(keys[i].database, keys[i].key));
    unindex_elements(i);
  }
  keys.erase(std::remove_if(keys.begin() + static_cast<ptrdiff_t>(first), keys.end(), matches), keys.end());
  if (keys.size() <= kScanned) keys_.clear();
  for (size_t i = first; i < keys.size(); ++i) {
    index_key(i);
    index_elements(i);
  }
}

std::vector<KeyEffect> Effects::take_elements(absl::FunctionRef<bool(const KeyEffect&)> matches) {
  std::vector<KeyEffect> taken;
  for (KeyEffect& key : record_.keys) {
    if (matches(key)) taken.push_back({key.database, key.remove, key.key, std::exchange(key.elements, {})});
  }
  if (!taken.empty()) rebuild_indexes();
  return taken;
}

// No anchor is the record's own dot, because an amendment of its own put changes that put.
void Effects::move_to(Dot dot) {
  const Dot old = std::exchange(record_.dot, dot);
  for (KeyEffect& key : record_.keys) {
    for (ElementEffect& element : key.elements) {
      replace_dot(element.over, old, dot);
      replace_dot(element.binds, old, dot);
    }
  }
}

// The effect's value as a string that only it views, so that many amendments of one value copy it once.
std::string& Effects::own_value(ElementEffect& effect) {
  if (effect.amended != 0) return amended_[effect.amended - 1];
  amended_.emplace_back(effect.value);
  effect.amended = static_cast<uint32_t>(amended_.size());
  return amended_.back();
}

[[gnu::flatten]] void Effects::reset() {
  record_.dot = {};
  record_.hlc = {};
  record_.context.clear();
  record_.evaluated.reset();
  record_.clears.clear();
  drop_keys();
}

size_t Effects::memory_bytes() const {
  return record_.keys.capacity() * sizeof(KeyEffect) + keys_.capacity() * (sizeof(decltype(keys_)::value_type) + 1) +
         added_elements_ * sizeof(ElementEffect) + elements_.memory_bytes() + kept_.bytes();
}

[[gnu::flatten]] void Effects::drop_keys() {
  added_elements_ = added_bytes_ = 0;
  record_.keys.clear();
  if (record_.keys.capacity() > kKeptKeys) record_.keys.shrink_to_fit();
  if (!keys_.empty()) keys_.clear();
  elements_.clear();
  kept_.reset();
  if (!amended_.empty()) amended_.clear();
}

std::string_view Effects::Arena::add(std::string_view bytes) {
  if (bytes.empty()) return "";
  const size_t size = bytes.size();
  char* to = at_;
  if (size > left_ && size > kBlockBytes / 4) {
    to = large_.emplace_back(std::make_unique_for_overwrite<char[]>(size), size).first.get();
    large_bytes_ += size;
  } else {
    if (size > left_) {
      to = blocks_.emplace_back(std::make_unique_for_overwrite<char[]>(kBlockBytes)).get();
      left_ = kBlockBytes;
    }
    at_ = to + size;
    left_ -= size;
  }
  std::memcpy(to, bytes.data(), size);
  return {to, size};
}

void Effects::Arena::free_since(const KeptMark& mark) {
  blocks_.resize(mark.blocks);
  large_.resize(mark.large);
  large_bytes_ = mark.large_bytes;
  at_ = mark.at;
  left_ = mark.left;
}

void Effects::Arena::reset() {
  if (!large_.empty()) large_.clear();
  large_bytes_ = 0;
  if (blocks_.empty()) return;
  if (blocks_.size() > 1) blocks_.resize(1);
  at_ = blocks_[0].get();
  left_ = kBlockBytes;
}

std::vector<std::string_view> Effects::Arena::ranges() const {
  std::vector<std::string_view> ranges;
  ranges.reserve(blocks_.size() + large_.size());
  for (const auto& block : blocks_) ranges.emplace_back(block.get(), kBlockBytes);
  for (const auto& [bytes, size] : large_) ranges.emplace_back(bytes.get(), size);
  std::sort(ranges.begin(), ranges.end(), starts_before);
  return ranges;
}

KeyEffect& Effects::key(Database database, std::string_view name) {
  const ptrdiff_t found = key_index(database, name);
  if (found >= 0) return record_.keys[static_cast<size_t>(found)];
  static const KeyEffect kEmpty;  // copying it is cheaper than zeroing the room for two elements
  KeyEffect& added = record_.keys.emplace_back(kEmpty);
  added.database = database;
  added.key = name;
  if (record_.keys.size() == kScanned + 1) {
    for (size_t i = 0; i <= kScanned; ++i) keys_.emplace(std::pair(record_.keys[i].database, record_.keys[i].key), i);
  } else if (record_.keys.size() > kScanned) {
    index_key(record_.keys.size() - 1);
    grow_once(record_.keys);
  }
  return record_.keys.back();
}

ptrdiff_t Effects::key_index(Database database, std::string_view name) const {
  const auto& keys = record_.keys;
  if (keys.size() > kScanned) {
    const auto found = keys_.find(std::pair(database, name));
    return found == keys_.end() ? -1 : static_cast<ptrdiff_t>(found->second);
  }
  for (size_t i = 0; i < keys.size(); ++i) {
    if (keys[i].key == name && keys[i].database == database) return static_cast<ptrdiff_t>(i);
  }
  return -1;
}

ptrdiff_t Effects::element_index(size_t index, ElementKind kind, std::string_view id) const {
  const auto& elements = record_.keys[index].elements;
  if (elements.size() > kScanned) return elements_.find(record_, index, kind, id);
  for (size_t i = 0; i < elements.size(); ++i) {
    // Ids of one size mostly differ in their last byte, which saves the call that compares them.
    const std::string_view other = elements[i].id;
    if (other.size() == id.size() && (id.empty() || other.back() == id.back()) && elements[i].kind == kind &&
        other == id)
      return static_cast<ptrdiff_t>(i);
  }
  return -1;
}

void Effects::rebuild_indexes() {
  keys_.clear();
  elements_.clear();
  for (size_t i = 0; i < record_.keys.size(); ++i) {
    index_key(i);
    index_elements(i);
  }
}

void Effects::index_key(size_t index) {
  if (record_.keys.size() <= kScanned) return;
  keys_.emplace(std::pair(record_.keys[index].database, record_.keys[index].key), index);
}

void Effects::index_elements(size_t index) {
  const auto& elements = record_.keys[index].elements;
  if (elements.size() <= kScanned) return;
  for (size_t i = 0; i < elements.size(); ++i) elements_.add(record_, index, i);
}

void Effects::unindex_elements(size_t index) {
  const auto& elements = record_.keys[index].elements;
  if (elements.size() <= kScanned) return;
  for (size_t i = 0; i < elements.size(); ++i) elements_.remove(record_, index, i);
}

void Effects::drop_elements(size_t index) {
  unindex_elements(index);
  record_.keys[index].elements.clear();
  record_.keys[index].packed = {};
}

}  // namespace capstan
