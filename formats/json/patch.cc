#include "formats/json/patch.h"

#include <algorithm>
#include <bit>
#include <map>

#include "formats/json/scanner.h"
#include "formats/json/text.h"

namespace capstan::json {
namespace {

// Set in the encoded end of an ItemStep's range if its first index follows.
constexpr uint32_t kHasFirstItem = 1U << 31;

// A node, or the removed item in a slot of that node.
struct ChangedValue {
  Node* node = nullptr;
  std::string_view removed_slot = {};

  // The array that it is or was an item of, or nullptr.
  Node* array() const { return !removed_slot.empty() ? node : node->is_item ? node->parent : nullptr; }
};

// A reader may lack an implied container, and servers differ in how a path spells unusual names.
bool needs_whole_parent(const Node& node) {
  return !node.is_element() && (node.parent->is_implied || (!node.is_item && !is_portable_name(node.key)));
}

std::optional<ChangedValue> change_by(Document& document, std::string_view id) {
  Node& node = document.locate(id);
  if (node.depth == 0 && document.type(node) == Type::kObject) return std::nullopt;  // its members have their own
  Node* outer = &node;
  for (Node* inner = &node; inner != nullptr; inner = inner->parent) {
    if (needs_whole_parent(*inner)) outer = inner->parent;
  }
  const char tag = id.empty() ? char{kValueTag} : id[0];
  if (outer != &node || node.is_implied || !node.value.exists() || (tag >= kIncrementTag && tag <= kValueTag))
    return ChangedValue{outer};
  if ((tag != kAddedItemTag && tag != kRemovedItemTag) || document.type(node) != Type::kArray) return std::nullopt;
  Decoder in(id.substr(1));
  if (tag == kRemovedItemTag && in.u32() != document.reader().fingerprint(node.value)) return std::nullopt;
  const std::string_view slot = in.rest();
  if (tag == kRemovedItemTag && slot.starts_with(kCutPrefix)) return ChangedValue{&node};
  // A cut or a compaction has dropped the item, so the reader no longer has it.
  if (tag == kRemovedItemTag && !document.uncut_items(node).contains(index_in_slot(slot))) return std::nullopt;
  const std::optional<Node> item = document.item_in_slot(node, slot);
  return item ? ChangedValue{&document.open(document.keep(*item))} : ChangedValue{&node, slot};
}

// An item's prefix lacks its fingerprint, so it also covers the edits of earlier items in the slot.
std::string prefix_of(Document& document, const ChangedValue& change) {
  Node* const array = change.array();
  if (array == nullptr) return document.address(*change.node);
  std::string prefix = document.address(*array);
  append_step(prefix, kItemTag, change.removed_slot.empty() ? change.node->slot() : std::string(change.removed_slot));
  return prefix;
}

void add_item_step(Document& document, Node& array, std::string slot, Patch& patch) {
  patch.items.push_back({document.address(array), document.reader().fingerprint(array.value),
                         document.uncut_items(array), std::move(slot)});
}

void add_path(Document& document, Node& node, Patch& patch) {
  if (node.depth > 0) add_path(document, *node.parent, patch);
  if (node.is_item) return add_item_step(document, *node.parent, node.slot(), patch);
  (patch.items.empty() ? patch.path : patch.items.back().path) += node.depth == 0 ? "$" : member_step(node.key);
}

Patch patch_of(Document& document, const ChangedValue& change) {
  Node& node = *change.node;
  Patch patch;
  patch.prefix = prefix_of(document, change);
  add_path(document, node, patch);
  if (!change.removed_slot.empty()) {
    add_item_step(document, node, std::string(change.removed_slot), patch);
  } else if (node.value.exists()) {
    patch.text = text_of(document, node);
    for (const Stored* const edit : document.elements().all(patch.prefix)) {
      if (is_layout_edit(edit->id)) patch.layout_edits.emplace_back(edit->id);
    }
  }
  return patch;
}

// An array is cheaper to send whole if its text is shorter than the patches of its items.
std::map<std::string, ChangedValue> changes_by_prefix(Document& document, std::span<const std::string> ids) {
  constexpr size_t kManyItems = 64;
  constexpr size_t kBytesPerPatch = 512;
  std::map<std::string, ChangedValue> changes;
  std::map<std::string, size_t> changed_items;
  for (const std::string& id : ids) {
    const std::optional<ChangedValue> change = change_by(document, id);
    if (!change || !changes.emplace(prefix_of(document, *change), *change).second) continue;
    const ChangedValue array{change->array()};
    if (array.node == nullptr) continue;
    const std::string prefix = prefix_of(document, array);
    const size_t count = ++changed_items[prefix];
    if (count < kManyItems || !std::has_single_bit(count) || changes.contains(prefix)) continue;
    if (document.child_count(*array.node) > count * kBytesPerPatch) continue;
    Printer text(count * kBytesPerPatch);
    print(document, *array.node, text);
    if (!text.overflowed()) changes.emplace(prefix, array);
  }
  return changes;
}

}  // namespace

void Patch::encode(std::string& bytes) const {
  Encoder out(bytes);
  out.bytes(path);
  out.bytes(text);
  out.bytes(prefix);
  out.varint(items.size());
  for (const ItemStep& item : items) {
    out.bytes(item.array_address);
    out.u32(item.fingerprint);
    out.u32(item.in_text.end | (item.in_text.first != 0 ? kHasFirstItem : 0));
    if (item.in_text.first != 0) out.u32(item.in_text.first);
    out.bytes(item.slot);
    out.bytes(item.path);
  }
  out.varint(layout_edits.size());
  for (const std::string& id : layout_edits) out.bytes(id);
}

bool Patch::decode(Decoder& in) {
  if (in.remaining() == 0) return false;
  const auto next = [&] { return std::string(in.bytes()); };
  *this = {next(), {}, next(), next(), {}};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    ItemStep item{next(), in.u32(), {0, in.u32()}, {}};
    if ((item.in_text.end & kHasFirstItem) != 0) item.in_text = {in.u32(), item.in_text.end & ~kHasFirstItem};
    if (item.in_text.first > item.in_text.end) in.fail();
    item.slot = next();
    item.path = next();
    items.push_back(std::move(item));
  }
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) layout_edits.push_back(next());
  if (!prefix.starts_with(kJsonEditPrefix)) in.fail();
  return in.ok();
}

bool is_portable_name(std::string_view name) {
  return !name.empty() && name.front() != ' ' && name.back() != ' ' && std::ranges::none_of(name, needs_escape);
}

std::string member_step(std::string_view name) {
  std::string step = "[\"";
  for (const char byte : name) {
    if (byte == '"' || byte == '\\') step += '\\';
    step += byte;
  }
  return step + "\"]";
}

std::vector<Patch> patches_for(Document& document, std::span<const std::string> ids) {
  std::vector<ChangedValue> changes;
  std::string outer;
  for (const auto& [prefix, change] : changes_by_prefix(document, ids)) {
    if (!outer.empty() && prefix.starts_with(outer)) continue;
    outer = prefix;
    changes.push_back(change);
  }
  std::ranges::stable_sort(changes, {},
                           [](const ChangedValue& each) { return std::pair(each.node->depth, each.node->position); });
  std::vector<Patch> patches;
  for (const ChangedValue& change : changes) patches.push_back(patch_of(document, change));
  return patches;
}

}  // namespace capstan::json
