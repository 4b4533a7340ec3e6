#include "server/json/patch.h"

#include <algorithm>
#include <map>

#include "server/json/scanner.h"
#include "server/json/text.h"

namespace capstan::json {
namespace {

struct ChangedValue {
  Node* node = nullptr;
  bool is_whole = false;
  size_t first_item = SIZE_MAX;
};

// A reader may lack an implied container, and servers differ in how a path spells unusual names.
bool needs_whole_parent(const Node& node) {
  return !node.is_element() &&
         (node.parent->is_implied ||
          (!node.is_item && (node.key.empty() || node.key[0] == ' ' || std::ranges::any_of(node.key, needs_escape))));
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
    return ChangedValue{outer, true};
  if ((tag != kAddedItemTag && tag != kRemovedItemTag) || document.type(node) != Type::kArray) return std::nullopt;
  const std::string_view slot = id.substr(std::min(id.size(), tag == kAddedItemTag ? 1 : 1 + sizeof(uint32_t)));
  return ChangedValue{&node, false, document.layout(node).index_of(slot)};
}

void add_path(Document& document, Node& node, Patch& patch) {
  if (node.depth > 0) add_path(document, *node.parent, patch);
  if (node.is_element()) patch.element = node.element_id();
  if (node.is_item) {
    patch.path += '[' + std::to_string(document.layout(*node.parent).index_of(node.slot())) + ']';
  } else {
    patch.path += node.depth == 0 ? "$" : member_step(node.key);
  }
}

Patch patch_of(Document& document, const ChangedValue& change) {
  Node& node = *change.node;
  Patch patch;
  add_path(document, node, patch);
  if (!node.value.exists()) {
    patch.kind = Patch::Kind::kDelete;
  } else if (change.is_whole || change.first_item == 0) {
    patch.texts.push_back(text_of(document, node));
  } else {
    patch.kind = Patch::Kind::kTail;
    patch.first = change.first_item;
    document.for_each_in(node, {patch.first, document.child_count(node) - patch.first},
                         [&](Node& item) { patch.texts.push_back(text_of(document, item)); });
  }
  return patch;
}

}  // namespace

void Patch::encode(std::string& bytes) const {
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(kind));
  out.bytes(element);
  out.bytes(path);
  out.varint(first);
  out.varint(texts.size());
  for (const std::string& text : texts) out.bytes(text);
}

bool Patch::decode(Decoder& in) {
  if (in.remaining() == 0) return false;
  *this = {static_cast<Kind>(in.u8()), std::string(in.bytes()), std::string(in.bytes()), in.varint()};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) texts.emplace_back(in.bytes());
  if (kind > Kind::kTail || (kind == Kind::kSet && texts.size() != 1)) in.fail();
  return in.ok();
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
  std::map<std::string, ChangedValue> by_address;
  for (const std::string& id : ids) {
    const std::optional<ChangedValue> change = change_by(document, id);
    if (!change) continue;
    ChangedValue& sum = by_address[document.address(*change->node)];
    sum = {change->node, sum.is_whole || change->is_whole, std::min(sum.first_item, change->first_item)};
  }
  std::vector<ChangedValue> changes;
  std::string_view outer;
  for (const auto& [address, change] : by_address) {
    if (!outer.empty() && address.starts_with(outer)) continue;
    if (change.is_whole) outer = address;
    changes.push_back(change);
  }
  std::ranges::stable_sort(changes, {},
                           [](const ChangedValue& each) { return std::pair(each.node->depth, each.node->position); });
  std::vector<Patch> patches;
  for (const ChangedValue& change : changes) patches.push_back(patch_of(document, change));
  return patches;
}

}  // namespace capstan::json
