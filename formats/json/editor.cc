#include "formats/json/editor.h"

#include <algorithm>

#include "base/mutant.h"
#include "base/number_text.h"
#include "formats/json/compactor.h"
#include "formats/json/parser.h"
#include "formats/json/text.h"
#include "quorum/model/element_value.h"
#include "quorum/model/float_error.h"
#include "quorum/model/position.h"

namespace capstan::json {
namespace {

// Rewriting a member up to this size costs about as much as storing an edit.
constexpr size_t kSmallMemberBytes = 2048;
constexpr size_t kManyEdits = 1000;
// What an element takes beyond its id and value.
constexpr size_t kElementOverheadBytes = 24;

Value without_nulls(const Value& patch) {
  if (!patch.is<Object>()) return patch;
  Object members;
  for (const Member& member : *patch.as<Object>()) {
    if (!member.value.is_null()) members.push_back({member.name, without_nulls(member.value)});
  }
  return Value::of(std::move(members));
}

Number stored_number(std::string_view text) { return number_in(ElementKind::kJson, text).value_or(Number()); }

std::string plus(std::string_view text, const Number& addend) {
  std::string sum(text);
  add_in_place(ElementKind::kJson, sum, addend);
  return sum;
}

// Whether a read of `actual` may stand for the reply `sum`. Floats round differently when they are added apart.
bool is_close(std::string_view actual, std::string_view sum, const Number& addend) {
  const Number read = stored_number(actual), replied = stored_number(sum);
  if (!read.is_real() || !replied.is_real()) return actual == sum;
  return is_tolerable_error(read.as_real() - replied.as_real(), addend.as_real(),
                            std::fabs(replied.as_real()) * 1e-15L);
}

}  // namespace

void Editor::make_room(const NewValue& value, unsigned depth) {
  if (depth + value.depth > kMaxDepth) reject(kTooDeep);
  if (!written_.add({value.values, value.text.size()})) reject(kTooLarge);
}

Editor::MemberChanges& Editor::changes_of(Node& node) {
  if (!node.is_element()) return changes_of(*node.parent);
  const auto found = changes_.find(node.element_id());
  return found != changes_.end() ? found->second : changes_[elements_.keep(node.element_id())];
}

// A shortcut with the result of finish(): replaces a part of the open node's text in its member.
bool Editor::splice(Node& node, std::string_view replaced, std::string_view text) {
  if (must_merge() || !options_.changes_once || elements_.may_have_edits() || !node.value.exists()) return false;
  const Stored& member = *node.value.element;
  if (std::max(member.bytes.size(), text.size()) > kSmallMemberBytes) return false;
  const auto offset = static_cast<size_t>(replaced.data() - member.bytes.data());
  elements_.put(member.id, elements_.keep(std::string(member.bytes).replace(offset, replaced.size(), text)));
  return true;
}

// An implied container would vanish with its last edit. The container was opened when its child was found.
void Editor::store_implied(Node& container) {
  if (!container.is_implied || !document_.open(container).is_implied) return;
  if (container.is_element()) return elements_.put(container.element_id(), container.value.text);
  put_override(container, container.value.text, container.position);
}

uint64_t Editor::take_position(std::string_view counter_id, uint64_t first) {
  const Stored* const counter = elements_.find(counter_id);
  const uint64_t position = counter != nullptr ? decode_position(counter->bytes) : first;
  elements_.put(counter_id, elements_.keep(encode_position(position + 1)));
  return position;
}

void Editor::count_edit(Node& node, std::string_view id) {
  MemberChanges& changes = changes_of(node);
  ++changes.edits;
  changes.edit_bytes += id.size() + kElementOverheadBytes;
}

void Editor::put_edit(Node& node, std::string_view id, std::string_view bytes) {
  count_edit(node, id);
  elements_.put(id, elements_.keep(bytes));
}

// Without text it deletes the member. Precondition: the node was opened before its edits were erased.
void Editor::put_override(Node& node, std::string_view text, uint64_t position) {
  const size_t hidden = node.original.text.size();
  if (node.value.element == node.original.element && (!must_merge() || hidden >= kLeastReplacedBytes))
    changes_of(node).hidden_bytes += hidden;
  put_edit(node, tagged(document_.address(node), text.empty() ? kDeletionTag : kValueTag),
           Override{text, document_.reader().fingerprint(node.original), position}.encode());
}

void Editor::erase_edits(Node& node) {
  if (elements_.may_have_edits()) elements_.erase_edits(document_.address(node));
}

// --- operations

void Editor::assign_root(std::string_view text) {
  elements_.erase_everything();
  changes_.clear();
  added_top_members_.reset();
  elements_.put(kJsonRootId, text);
  if (!text.starts_with('{')) return;
  uint64_t position = 0;
  TextReader::split_object(text, [&](std::string_view escaped_name, Fragment member) {
    if (position == kMaxTopMembers) reject(kTooWide);
    const std::string name = unescaped(escaped_name);
    elements_.put(name, member.text);
    elements_.put(order_id(name), elements_.keep(encode_position(position++)));
  });
  elements_.put(kJsonRootId, kObjectRoot);
  elements_.put(kJsonNextId, elements_.keep(encode_position(position)));
}

void Editor::assign_top_member(Node& node, std::string_view text) {
  if (!document_.exists(node)) {
    elements_.put(order_id(node.key), elements_.keep(encode_position(take_position(kJsonNextId, 0))));
    if (added_top_members_) ++*added_top_members_;
  }
  erase_edits(node);
  elements_.put(node.key, text);
}

void Editor::assign(Node& node, const NewValue& value) {
  make_room(value, node.depth);
  if (node.depth == 0) return assign_root(elements_.keep(value.text));
  if (node.is_element()) return assign_top_member(node, elements_.keep(value.text));
  if (splice(node, document_.open(node).value.text, value.text)) return;
  const uint64_t position = document_.exists(node)
                                ? node.position
                                : take_position(tagged(document_.address(*node.parent), kNextPositionTag), 1);
  if (node.has_edits) erase_edits(node);
  put_override(node, value.text, position);
}

void Editor::merge(Node& node, const Value& patch) {
  if (patch.is_null() && node.depth > 0 && !node.is_item) {
    if (document_.exists(node)) remove(node);
    return;
  }
  if (!patch.is<Object>()) return assign(node, NewValue::of(patch));
  if (document_.type(node) != Type::kObject) return assign(node, NewValue::of(without_nulls(patch)));
  for (const Member& change : *patch.as<Object>()) {
    document_.budget().charge(1);
    Node child = document_.member(node, change.name);
    merge(child, change.value);
  }
}

// Writers add to an element of its own. The Raft log writes the sum, so that floats round as in Redis, and takes the
// writers' part that the sum includes out of that element.
void Editor::increment(Node& node, const Number& addend, const NewValue& sum) {
  if (node.is_element()) return elements_.add(node.element_id(), addend, sum.text);
  if (splice(node, document_.open(node).value.text, sum.text)) return;
  const std::string id = tagged(document_.address(node), kIncrementTag);
  const Stored* const stored = document_.open(node).has_edits ? elements_.find(id) : nullptr;
  const std::string_view before = stored != nullptr ? stored->bytes : "0";
  if (is_weak() && options_.stores_edits) {
    count_edit(node, id);
    elements_.add(id, addend, plus(before, addend));
  } else {
    put_override(node, sum.text, node.position);
    const Number part = stored_number(before);
    if (stored == nullptr) return;
    const Number inverse =
        part.is_real() ? Number::real(-part.as_real()) : Number::integer(-std::max(part.as_integer(), -INT64_MAX));
    if (part.as_real() != 0) elements_.add(id, inverse, plus(before, inverse));
  }
  if (!is_close(document_.open(node).value.text, sum.text, addend)) assign(node, sum);
}

void Editor::remove(Node& node) {
  Node& parent = *node.parent;
  store_implied(parent);
  if (node.is_element()) {
    erase_edits(node);
    elements_.erase(node.key);
    elements_.erase(order_id(node.key));
    if (added_top_members_) --*added_top_members_;
    return;
  }
  MemberChanges& changes = changes_of(node);
  if (document_.open(node).has_edits) erase_edits(node);
  if (!node.is_item) {
    if (!node.original.exists()) return;
    changes.hidden_bytes += node.key.size() + std::string_view(R"("":,)").size();
    put_override(node, {}, 0);
  } else if (!node.key.empty()) {
    elements_.erase(node.original.element->id);
  } else {
    changes.hidden_bytes += node.original.text.size() + 1;
    std::string removals =
        ArrayLayout::removed_prefix(document_.address(parent), document_.reader().fingerprint(parent.value));
    put_edit(node, removals + node.slot(), "-");
    if (removals != changes.removals) note_removal(parent, changes, std::move(removals));
  }
}

void Editor::note_removal(Node& array, MemberChanges& changes, std::string removals) {
  changes.removals = std::move(removals);
  changes.uncut_items = document_.uncut_items(array);
  changes.items_in_text = static_cast<uint32_t>(document_.reader().child_count(array.value));
}

void Editor::insert(Node& array, size_t index, std::span<const NewValue> values) {
  for (const NewValue& value : values) make_room(value, array.depth + 1);
  if (values.size() == 1 && !document_.open(array).has_edits && index == document_.child_count(array)) {
    const std::string_view end = array.value.text.substr(array.value.text.size() - 1, 0);
    if (splice(array, end, (index > 0 ? "," : "") + values[0].text)) return;
  }
  if (array.depth == 0) store_implied(array);
  ArrayLayout layout = document_.layout(array);
  const std::vector<std::string> ids = layout.new_ids(index, values.size(), options_.log);
  const std::string address = document_.address(array);
  for (size_t i = 0; i < values.size(); ++i) {
    if (options_.is_replicated && array.has_edits) {
      // An earlier item in this slot may have had edits that its removal did not see.
      std::string earlier = address;
      append_step(earlier, kItemTag, std::string_view(ids[i]).substr(address.size() + 1));
      elements_.erase_edits(earlier);
    }
    put_edit(array, ids[i], values[i].text);
  }
  // Slots grow while insertions keep halving one gap.
  if (ids.back().size() > address.size() + kLongPositionBytes) assign_items(array, {0, layout.size() + values.size()});
}

size_t Editor::max_assigned_bytes() const {
  return std::min(options_.max_member_bytes, kMaxBytes - written_.bytes) / 2;
}

// Returns false if the text would be too long.
bool Editor::assign_items(Node& array, ItemRange kept) {
  Printer text(max_assigned_bytes());
  text.open("[");
  document_.for_each_in(array, kept, [&](Node& item) {
    text.element();
    print(document_, item, text);
  });
  text.close("]");
  if (!text.overflowed()) assign(array, {std::move(text.text())});
  return !text.overflowed();
}

size_t Editor::bytes_of(Node& array, TextRange items) {
  if (items.size() == 0) return 0;
  const std::string_view last = document_.reader().item(array.value, items.end - 1).text;
  return static_cast<size_t>(last.data() + last.size() - document_.reader().item(array.value, items.first).text.data());
}

// Removes the items outside the boundaries. It visits their edits, but not the items of the text.
void Editor::cut(Node& array, ArrayLayout::Boundary first, ArrayLayout::Boundary end) {
  const TextRange kept =
      first.text_items < end.text_items ? TextRange{first.index_in_text, end.index_in_text} : TextRange{};
  MemberChanges& changes = changes_of(array);
  changes.hidden_bytes += bytes_of(array, document_.uncut_items(array)) - bytes_of(array, kept);
  const std::string address = document_.address(array), added_prefix = ArrayLayout::added_prefix(address);
  std::string removals = ArrayLayout::removed_prefix(address, document_.reader().fingerprint(array.value));

  const Edits added = elements_.all(added_prefix);
  for (const Edits items : {added.first(first.added_items), added.subspan(end.added_items)}) {
    for (const Stored* const item : items) {
      Node node = document_.item_in_slot(array, item->id.substr(added_prefix.size())).value();
      remove(node);
    }
  }
  for (const Stored* const edit : elements_.all(tagged(address, kItemTag))) {
    const std::string_view slot = Decoder(edit->id.substr(address.size() + 1)).bytes();
    if (slot.size() > kSlotIndexBytes || kept.contains(index_in_slot(slot))) continue;
    // Refunds what collect_garbage() has charged for the edit.
    changes.hidden_bytes += (edit->id.size() + edit->bytes.size() + kElementOverheadBytes) / 2;
    elements_.erase(edit->id);
  }
  for (const Stored* const edit : elements_.all(removals)) {  // with the earlier cuts
    if (!kept.contains(index_in_slot(edit->id.substr(removals.size())))) elements_.erase(edit->id);
  }
  put_edit(array, removals + encode_cut(kept), kJsonCompactedMark);
  note_removal(array, changes, std::move(removals));
}

bool Editor::may_cut() const { return must_merge() && !is_mutant(EditorMutant::kNeverCompacts); }

void Editor::trim(Node& array, size_t first, size_t end) {
  const size_t size = document_.child_count(array), kept = end - first;
  const size_t most_removals = std::min(size - kept, document_.reader().child_count(array.value));
  // An export copies the array again after a cut, so a cut must replace enough removals.
  if (const size_t enough = std::max(kLeastCutItems, kept / kLeastCutItems); may_cut() && most_removals >= enough) {
    ArrayLayout layout = document_.layout(array);
    const ArrayLayout::Boundary from = layout.before(first), to = layout.before(end);
    if (layout.text_items() - (to.text_items - from.text_items) >= enough) return cut(array, from, to);
  }
  if (!may_cut() && most_removals > std::max(kManyEdits, kept) && assign_items(array, {first, kept})) return;
  std::vector<Node> items;
  for (const ItemRange range : {ItemRange{0, first}, ItemRange{end, size - end}})
    document_.for_each_in(array, range, [&](Node& item) { items.push_back(item); });
  for (Node& item : items) remove(item);
}

// --- rewriting

// Returns false if the text would be too long.
bool Editor::rewrite(Node& member, size_t max_bytes) {
  Printer printer(options_.stores_edits ? std::min({options_.max_member_bytes, max_bytes, kMaxBytes}) : kMaxBytes);
  print(document_, member, printer);
  if (printer.overflowed()) return false;
  erase_edits(member);
  elements_.put(member.element_id(), elements_.keep(printer.text()));
  return true;
}

void Editor::finish_member(Node& member, const MemberChanges& changes) {
  if (!options_.stores_edits) {
    if (!rewrite(member)) reject(kTooLarge);
    return;
  }
  const std::string address = document_.address(member);
  const size_t text_bytes = document_.open(member).original.text.size();
  const uint64_t stored_edits = elements_.count_stored(address, tagged(address, kEndTag));
  const bool may_rewrite = !may_cut() || changes.edit_bytes > options_.room_for_edits;
  const bool changes_most = may_rewrite && changes.edits > kManyEdits && changes.edit_bytes > text_bytes / 2;
  const bool is_cheap = text_bytes <= kSmallMemberBytes || changes.hidden_bytes > text_bytes / 2;
  if (stored_edits == 0 && (changes_most || (is_cheap && !must_merge())) && rewrite(member)) return;
  if (!is_weak()) return collect_garbage(member, changes, stored_edits);
  // A writer only counts, and leaves the rest to the next STRONG write.
  if (changes.hidden_bytes < kLargeTextBytes) return;
  const std::string garbage_id = tagged(address, kGarbageTag);
  const Stored* const counted = elements_.find(garbage_id);
  const Number hidden = Number::integer(static_cast<int64_t>(changes.hidden_bytes));
  elements_.add(garbage_id, hidden, plus(counted != nullptr ? counted->bytes : "0", hidden));
}

bool Editor::is_worth_freeing(int64_t garbage, size_t text_bytes, uint64_t edits) const {
  return garbage > static_cast<int64_t>(std::max({text_bytes / 2, kSmallMemberBytes, edits})) && edits <= kMaxValues &&
         !is_mutant(EditorMutant::kNeverCompacts);
}

// Returns how many bytes another attempt would read, or 0 if the member has no edits any more.
size_t Editor::free_garbage(Node& member) {
  size_t bytes = must_merge() ? 1 : member.original.text.size();
  if (must_merge()) Compactor(document_).compact(member);
  for (const Stored* const edit : elements_.all(document_.address(member)))
    bytes += edit->id.size() + edit->bytes.size() + kElementOverheadBytes;
  // The count of garbage is only an estimate: it also includes text within edits that are gone.
  return !must_merge() && rewrite(member, bytes) ? 0 : bytes;
}

// Counts the text that edits hide, and frees it once there is enough of it.
void Editor::collect_garbage(Node& member, const MemberChanges& changes, uint64_t stored_edits) {
  const std::string address = document_.address(member), garbage_id = tagged(address, kGarbageTag);
  const size_t text_bytes = member.original.text.size();
  const Stored* const counted = elements_.find(garbage_id);
  const int64_t before = counted != nullptr ? parse_integer(counted->bytes).value_or(0) : 0;
  int64_t garbage = before + static_cast<int64_t>(changes.hidden_bytes);
  // Once no item of an array's text remains, its removals are garbage too. They count twice, because earlier attempts
  // have charged for them.
  if (const auto [first, end] = changes.uncut_items;
      changes.items_in_text > (first == end ? 0 : kMostKeptRemovals) &&
      elements_.count(changes.removals + slot_at(first), changes.removals + slot_at(end)) == end - first)
    garbage +=
        static_cast<int64_t>(2 * size_t{changes.items_in_text} * (changes.removals.size() + 2 * kElementOverheadBytes));
  if (is_worth_freeing(garbage + static_cast<int64_t>(must_merge() ? 0 : changes.edit_bytes), text_bytes,
                       stored_edits)) {
    // Earlier writes have paid for this work, so it must not make the command fail.
    const Budget remaining = std::exchange(document_.budget(), Budget::unlimited());
    const size_t stored_bytes = free_garbage(member);
    document_.budget() = remaining;
    if (stored_bytes == 0) return;
    garbage = -static_cast<int64_t>(stored_bytes / 2);  // so that the writes up to the next attempt pay for this one
  }
  if (garbage != before) elements_.put(garbage_id, elements_.keep(std::to_string(garbage)));
}

void Editor::finish() {
  for (const auto& [id, changes] : changes_) {
    Node member = document_.element(id);
    if (document_.exists(member)) finish_member(member, changes);
  }
}

}  // namespace capstan::json
