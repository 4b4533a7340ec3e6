#include "formats/json/document.h"

#include <algorithm>

#include "base/bytes.h"
#include "formats/json/parser.h"
#include "formats/json/printer.h"
#include "formats/json/scanner.h"
#include "quorum/model/element_value.h"

namespace capstan::json {
namespace {

template <typename Members>
void sort_by_position(Members& members) {
  std::sort(members.begin(), members.end(), [](const auto& a, const auto& b) {
    return a.position != b.position ? a.position < b.position : a.key < b.key;
  });
}

Fragment whole(const Stored* element) {
  return element != nullptr ? Fragment::of(element, element->bytes) : Fragment();
}

}  // namespace

std::string_view type_name(Type type) {
  static constexpr std::string_view kNames[] = {"null", "boolean", "integer", "number", "string", "array", "object"};
  return kNames[static_cast<size_t>(type)];
}

// --- one value

Node& Document::resolve(Node& node) {
  if (node.is_element()) node.original = whole(elements_.find(node.element_id()));
  node.value = node.original;
  node.position = 0;
  node.has_edits = node.is_implied = false;
  node.edits = edits_from_parent(node);
  if (node.depth == 0 && node.value.text == kObjectRoot) {
    node.has_edits = elements_.may_have_edits();
  } else if (elements_.may_have_edits()) {
    apply_edits(node);
  }
  if (node.depth == 0 && !node.value.exists()) {
    node.value.text = kObjectRoot;
    node.is_implied = true;
  }
  node.generation = elements_.generation();
  return node;
}

EditList Document::edits_from_parent(Node& node) {
  const Node* const parent = node.parent;
  if (parent == nullptr || !parent->edits.is_known() || parent->generation != elements_.generation()) return {};
  if (side_ == Side::kLoser && node.is_item) return {};  // item_fingerprint() needs the whole address
  if (node.is_item && node.fingerprint == 0) node.fingerprint = reader_.fingerprint(node.original);
  step_.clear();
  if (node.is_item) {
    append_step(step_, kItemTag, node.slot());
    Encoder(step_).u32(node.fingerprint);
  } else {
    append_step(step_, kMemberTag, node.key);
  }
  return parent->edits.narrow(step_);
}

void Document::apply_edits(Node& node) {
  // The edits of the value itself come first, one for each tag.
  Edits listed = node.edits.edits();
  std::string from = node.edits.is_known() ? std::string() : address(node) + '\0';
  const size_t tag_offset = node.edits.is_known() ? node.edits.prefix_bytes() : from.size() - 1;
  char tag = -1;
  const auto next_edit = [&]() -> const Stored* {
    if (node.edits.is_known()) return listed.empty() ? nullptr : std::exchange(listed, listed.subspan(1)).front();
    from.back() = static_cast<char>(tag + 1);
    return elements_.next({from.data(), tag_offset}, from);
  };
  const Stored* increment = nullptr;
  for (const Stored* edit; tag < kAddedItemTag && (edit = next_edit()) != nullptr;) {
    node.has_edits = true;
    tag = edit->id.size() > tag_offset ? edit->id[tag_offset] : char{-1};
    if (tag < 0) reject(kDamagedText);
    if (tag == kIncrementTag) increment = edit;
    if (tag == kValueTag) apply_override(node, *edit);
    // A deletion does not take a value that its writer has not seen.
    if (tag == kDeletionTag && Override::decode(edit->bytes).replaced == reader_.fingerprint(node.original))
      node.value = {};
  }
  if (!node.value.exists() && tag >= kAddedItemTag) {
    node.value = {nullptr, tag == kMemberTag ? "{}" : "[]"};
    node.is_implied = true;
  }
  if (node.position == 0 && !node.original.exists()) node.position = kNoPosition;
  if (increment != nullptr && side_ == Side::kLoser && !node.value.exists()) node.value.text = "0";
  if (increment == nullptr || !number_in(ElementKind::kJson, node.value.text)) return;
  std::string sum(node.value.text);
  add_in_place(ElementKind::kJson, sum, number_in(ElementKind::kJson, increment->bytes).value_or(Number()));
  node.value.text = elements_.keep(sum);
}

// If the text has another value than the edit has replaced, both were written concurrently, and the later one wins.
void Document::apply_override(Node& node, const Stored& edit) {
  const Override override = Override::decode(edit.bytes);
  const bool conflicts = node.original.exists() && override.replaced != reader_.fingerprint(node.original);
  if (conflicts && (edit.written < node.original.element->written) == (side_ == Side::kWinner)) return;
  node.value = Fragment::of(&edit, override.text);
  node.position = override.position;
}

Type Document::type(Node& node) {
  const std::string_view text = open(node).value.text;
  switch (text.empty() ? 'n' : text[0]) {
    case '{':
      return Type::kObject;
    case '[':
      return Type::kArray;
    case '"':
      return Type::kString;
    case 't':
    case 'f':
      return Type::kBoolean;
    case 'n':
      return Type::kNull;
    default:
      return std::all_of(text.begin() + 1, text.end(), is_digit) ? Type::kInteger : Type::kFloat;
  }
}

bool Document::has_complete_text(Node& node) {
  const char first = Scanner{open(node).value.text}.peek();
  if (first != '{' && first != '[') return true;
  return !node.has_edits && node.value.kept_fingerprint == 0 && (first == '[' || node.depth > 0);
}

Node& Document::keep(const Node& node) {
  if (nodes_.size() > kMaxValues + kMaxValues / 2) reject(kTooManyMatches);
  return nodes_.emplace_back(node);
}

// --- addresses

// The fingerprint keeps an edit from changing another item, after a concurrent write has replaced the array.
uint32_t Document::item_fingerprint(const Node& item, const std::string& step) {
  const uint32_t own = reader_.fingerprint(item.original);
  if (side_ == Side::kWinner) return own;
  for (const Stored* const edit : elements_.all(step)) {
    if (const uint32_t other = Decoder(edit->id.substr(step.size())).u32(); other != own) return other;
  }
  return own;
}

void Document::append_address(Node& node, std::string& out) {
  if (node.depth == 0) return;
  append_address(*node.parent, out);
  if (!node.is_item) return append_step(out, kMemberTag, node.key);
  append_step(out, kItemTag, node.slot());
  if (node.fingerprint == 0) node.fingerprint = item_fingerprint(node, out);
  Encoder(out).u32(node.fingerprint);
}

std::string Document::address(Node& node) {
  std::string out(kJsonEditPrefix);
  append_address(node, out);
  budget_.charge(out.size() / 32);
  return out;
}

TextRange Document::uncut_items(Node& array) {
  TextRange range{0, static_cast<uint32_t>(reader_.child_count(open(array).value))};
  // Compaction may have shortened a text that has a cut.
  if (!array.has_edits || (range.end < kLeastCutItems && array.value.kept_fingerprint == 0)) return range;
  for (const Stored* const cut :
       edits_with(array, ArrayLayout::removed_prefix({}, reader_.fingerprint(array.value)).append(kCutPrefix)))
    range = apply_cut(range, cut->id);
  return range;
}

ArrayLayout Document::layout(Node& array) {
  const TextRange in_text = uncut_items(array);
  return {elements_, address(array), reader_.fingerprint(array.value), in_text};
}

std::optional<Node> Document::item_in_slot(Node& array, std::string_view slot) {
  Node child{.is_item = true};
  if (slot.size() > kSlotIndexBytes) {
    child.key = slot;
    child.original = whole(elements_.find(ArrayLayout::added_prefix(address(array)).append(slot)));
  } else if (uncut_items(array).contains(index_in_slot(slot)) &&
             !elements_.contains(
                 ArrayLayout::removed_prefix(address(array), reader_.fingerprint(array.value)).append(slot))) {
    child.index = index_in_slot(slot);
    child.original = reader_.item(array.value, child.index);
  }
  return child.original.exists() ? std::optional(child_of(array, child, true)) : std::nullopt;
}

Node& Document::locate(std::string_view& id) {
  id.remove_prefix(kJsonEditPrefix.size());
  for (Node* node = &root_;;) {
    Decoder in(id);
    const auto tag = static_cast<char>(in.u8());
    if (tag != kMemberTag && tag != kItemTag) return open(*node);
    if (type(*node) != (tag == kMemberTag ? Type::kObject : Type::kArray)) return *node;
    const std::optional<Node> child = tag == kMemberTag ? member(*node, in.bytes()) : item_in_slot(*node, in.bytes());
    if (!child || (tag == kItemTag && in.u32() != reader_.fingerprint(child->original))) return *node;
    node = &keep(*child);
    id = in.rest();
  }
}

bool Document::has_lost(std::string_view id) {
  if (!id.ends_with(kValueTag)) return false;
  const size_t kept = kept_nodes();
  std::string_view tag = id;
  const Node& node = locate(tag);
  const bool lost = tag.size() == 1 && node.value.element == node.original.element;
  free_nodes(kept);
  return lost;
}

// --- children

Node Document::child_of(Node& parent, Node child, bool may_have_edits) {
  if (parent.depth >= kMaxDepth) reject(kDamagedText);
  child.parent = &parent;
  child.depth = static_cast<uint8_t>(parent.depth + 1);
  child.value = child.original;
  if (!may_have_edits) child.generation = elements_.generation();
  return child;
}

Node Document::member(Node& object, std::string_view name) {
  if (object.depth == 0) return child_of(object, {.key = name}, true);
  const Fragment text = open(object).value;
  const Fragment found =
      std::ranges::any_of(name, needs_escape) ? reader_.member(text, escaped(name)) : reader_.member(text, name);
  return child_of(object, {.key = name, .original = found}, object.has_edits);
}

bool Document::exists(Node& node) {
  return (node.is_element() && elements_.contains(node.element_id())) || open(node).value.exists();
}

Node Document::item(Node& array, size_t index) {
  const auto [in_text, added] =
      open(array).has_edits ? layout(array).at(index) : ArrayLayout::Item{static_cast<uint32_t>(index)};
  Node child{.index = in_text, .is_item = true};
  child.original = added != nullptr ? whole(added) : reader_.item(array.value, in_text);
  if (added != nullptr) child.key = added->id.substr(address(array).size() + 1);
  return child_of(array, child, array.has_edits);
}

size_t Document::child_count(Node& node) {
  if (!is_container(type(node))) return 0;
  if (has_complete_text(node)) return reader_.child_count(node.value);
  if (type(node) == Type::kArray) return layout(node).size();
  size_t count = 0;
  for_each_child(node, [&](Node&) { ++count; });
  return count;
}

void Document::prefetch(Node& node) {
  if (!open(node).has_edits || node.edits.is_known()) return;
  const std::string prefix = address(node);
  node.edits = {elements_.all(prefix), prefix.size()};
}

void Document::for_each_child(Node& node, Visitor visit) {
  const char first = Scanner{open(node).value.text}.peek();
  if (first == '[') return for_each_item(node, visit);
  if (first == '{') node.depth == 0 ? for_each_top_member(visit) : for_each_member(node, visit);
}

void Document::for_each_in(Node& array, ItemRange range, Visitor visit) {
  constexpr size_t kItemsScannedPerLookup = 32;
  if (range.count * kItemsScannedPerLookup < child_count(array)) {
    for (size_t i = 0; i < range.count; ++i) {
      Node child = item(array, range.first + i * range.stride);
      visit(child);
    }
    return;
  }
  size_t index = 0;
  for_each_item(array, [&](Node& child) {
    if (index++ != range.first || range.count == 0) return;
    range.first += range.stride;
    --range.count;
    visit(child);
  });
}

// Returns the edits whose ids are the open node's address, the suffix and possibly more.
Edits Document::edits_with(Node& node, std::string_view suffix) {
  return node.edits.is_known() ? node.edits.narrow(suffix).edits() : elements_.all(address(node).append(suffix));
}

// Returns the sorted names or slots of the open node's children that have edits.
Document::Keys Document::edited_children(Node& node, Tag tag) {
  Keys keys;
  if (!node.edits.is_known()) {
    // Looks up one edit of each child. With many children it is cheaper to read all edits, so it then starts over.
    constexpr uint64_t kEditsReadPerLookup = 16;
    const std::string own = address(node), prefix = tagged(own, tag);
    const uint64_t most_lookups = elements_.count(own, tagged(own, kEndTag)) / kEditsReadPerLookup;
    for (std::string from = prefix; keys.size() < most_lookups;) {
      const Stored* const edit = elements_.next(prefix, from);
      if (edit == nullptr) break;
      Decoder in(edit->id.substr(prefix.size()));
      keys.push_back(in.bytes());
      if (tag == kItemTag) in.u32();
      from.assign(edit->id.substr(0, edit->id.size() - in.remaining())) += static_cast<char>(kEndTag);
      if (from <= edit->id) reject(kDamagedText);
    }
    if (keys.size() == most_lookups) prefetch(node);
  }
  if (node.edits.is_known()) {
    keys.clear();
    const char step = tag;
    EditList rest = node.edits.narrow({&step, 1});
    while (!rest.edits().empty()) keys.push_back(rest.take_child(tag == kItemTag ? sizeof node.fingerprint : 0));
  }
  budget_.charge(keys.size());
  if (!std::ranges::is_sorted(keys)) std::ranges::sort(keys);
  return keys;
}

void Document::for_each_top_member(Visitor visit) {
  struct TopMember {
    std::string_view key;
    const Stored* element = nullptr;
    uint64_t position = kNoPosition;
  };
  const std::vector<const Stored*> elements = elements_.top_level();
  std::vector<TopMember> members;
  members.reserve(elements.size() / 2);
  for (const Stored* const element : elements) {
    if (!element->id.starts_with(kJsonInternalByte)) members.push_back({element->id, element});
  }
  const Keys edited = open(root_).has_edits ? edited_children(root_, kMemberTag) : Keys();
  for (const std::string_view name : edited) {
    if (Node child = member(root_, name); !elements_.contains(name) && exists(child)) members.push_back({name});
  }
  sort_by_position(members);  // by name, because none has a position yet
  for (const Stored* const element : elements) {
    if (!element->id.starts_with(kJsonOrderPrefix)) continue;
    const std::string_view name = element->id.substr(kJsonOrderPrefix.size());
    const auto found = std::ranges::lower_bound(members, name, {}, &TopMember::key);
    if (found == members.end() || found->key != name) continue;
    found->position = decode_position((element->bytes.empty() ? elements_.find(element->id) : element)->bytes);
  }
  sort_by_position(members);
  for (const TopMember& each : members) {
    const Fragment text = whole(each.element);
    Node child = child_of(root_, {.key = each.key, .original = text},
                          !text.exists() || std::ranges::binary_search(edited, each.key));
    visit(child);
  }
}

void Document::for_each_member(Node& object, Visitor visit) {
  const Keys edited = object.has_edits ? edited_children(object, kMemberTag) : Keys();
  absl::InlinedVector<bool, 16> is_in_text(edited.size());
  std::vector<Node> added;
  const auto place = [&](Node child) {
    if (!open(child).value.exists()) return;
    child.position == 0 ? visit(child) : added.push_back(child);
  };
  reader_.for_each_child(object.value, [&](std::string_view name, Fragment text) {
    if (name.contains('\\')) name = elements_.keep(unescaped(name));
    const auto found = std::ranges::lower_bound(edited, name);
    const bool has_edits = found != edited.end() && *found == name;
    if (has_edits) is_in_text[found - edited.begin()] = true;
    place(child_of(object, {.key = name, .original = text}, has_edits));
  });
  for (size_t i = 0; i < edited.size(); ++i) {
    if (!is_in_text[i]) place(child_of(object, {.key = edited[i]}, true));
  }
  sort_by_position(added);
  for (Node& child : added) visit(child);
}

void Document::for_each_item(Node& array, Visitor visit) {
  Edits added, removed;
  Keys edited;
  size_t slot_offset = 0;
  TextRange in_text{0, UINT32_MAX};
  if (array.has_edits) {
    in_text = uncut_items(array);
    edited = edited_children(array, kItemTag);
    added = edits_with(array, ArrayLayout::added_prefix({}));
    removed = edits_with(array, ArrayLayout::removed_prefix({}, reader_.fingerprint(array.value)));
    slot_offset = (array.edits.is_known() ? array.edits.prefix_bytes() : address(array).size()) + 1;
  }
  // [gap, gap_end) are the edited slots of the current item of the text and of the items that were added before it.
  // The slot of the text's item sorts first.
  auto gap = edited.begin(), gap_end = gap;
  const auto show = [&](const Node& item) {
    const uint32_t index = item.key.empty() ? item.index : index_in_slot(item.key);
    while (gap != edited.end() && index_in_slot(*gap) < index) ++gap;
    gap_end = std::max(gap, gap_end);
    while (gap_end != edited.end() && index_in_slot(*gap_end) == index) ++gap_end;
    const bool has_edits = gap != gap_end && (item.key.empty() ? gap->size() == kSlotIndexBytes
                                                               : std::binary_search(gap, gap_end, item.key));
    Node child = child_of(array, item, has_edits);
    visit(child);
  };
  const auto removed_index = [&](const Stored* removal) {
    return index_in_slot(removal->id.substr(slot_offset + sizeof array.fingerprint));
  };
  auto next_added = added.begin();
  auto next_removed = std::ranges::lower_bound(removed, in_text.first, {}, removed_index);
  const auto show_added = [&](uint32_t last_gap) {
    for (; next_added != added.end(); ++next_added) {
      const std::string_view slot = (*next_added)->id.substr(slot_offset);
      if (index_in_slot(slot) > last_gap) return;
      budget_.charge(1);
      show({.key = slot, .original = whole(*next_added), .is_item = true});
    }
  };
  uint32_t index = in_text.first;
  reader_.for_each_item(array.value, index, in_text.size(), [&](std::string_view, Fragment text) {
    show_added(index);
    if (next_removed != removed.end() && removed_index(*next_removed) == index) {
      ++next_removed;
    } else {
      show({.original = text, .index = index, .is_item = true});
    }
    ++index;
  });
  show_added(kLastGap);
  if (side_ == Side::kWinner) return;
  // The edits of items that are gone come last, so that a sibling shows them.
  for (const std::string_view slot : edited) {
    Node orphan = child_of(array, {.key = slot, .is_item = true}, true);
    if (!item_in_slot(array, slot) && exists(orphan)) visit(orphan);
  }
}

}  // namespace capstan::json
