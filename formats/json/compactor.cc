#include "formats/json/compactor.h"

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include "formats/json/parser.h"

namespace capstan::json {
namespace {

// Stands for a value that an edit hides.
constexpr std::string_view kPlaceholder = "null";

// An amendment changes one version. A sibling would keep its text, and lose the edits that are dropped.
bool may_amend(const Fragment& text) { return text.element != nullptr && !text.element->has_siblings; }

}  // namespace

void Compactor::compact(Node& member) {
  document_.prefetch(member);
  if (std::string text = compacted_original(member); !text.empty()) amend(*member.original.element, std::move(text));
  if (amended_.empty()) return;
  ElementBuffer& elements = document_.elements();
  elements.put(tagged(document_.address(member), kCompactedTag), kJsonCompactedMark);
  for (const auto& [id, bytes] : amended_) elements.amend(id, elements.keep(bytes));
  for (const std::string& id : erased_) elements.erase(id);
}

void Compactor::amend(const Stored& element, std::string bytes) { amended_.emplace_back(element.id, std::move(bytes)); }

std::string Compactor::compacted_original(Node& node) {
  if (!document_.open(node).has_edits) return {};
  std::string text = compacted_value(node);
  if (node.value.element == node.original.element) return text;

  const uint32_t fingerprint = document_.reader().fingerprint(node.original);
  if (node.value.element != nullptr) {
    Override override = Override::decode(node.value.element->bytes);
    override.text = text;
    if (!text.empty()) amend(*node.value.element, override.encode());
    if (override.replaced != fingerprint) return {};  // the original is a sibling
  }
  return placeholder_for(node.original);
}

std::string Compactor::compacted_value(Node& container) {
  if (!is_container(document_.type(container))) return {};
  // The children of the text that still exist, by their start.
  absl::flat_hash_set<const char*> existing;
  absl::flat_hash_map<const char*, std::string> replacements;
  document_.for_each_child(container, [&](Node& child) {
    std::string text = compacted_original(child);
    if (child.original.element == container.value.element) {
      existing.insert(child.original.text.data());
      if (!text.empty()) replacements[child.original.text.data()] = std::move(text);
    } else if (!text.empty()) {
      amend(*child.original.element, std::move(text));
    }
  });
  if (!may_amend(container.value)) return {};

  const bool is_array = document_.type(container) == Type::kArray;
  const size_t children = document_.reader().child_count(container.value);
  const bool drops_members = !is_array && children - existing.size() > kMostKeptRemovals;
  std::string text(1, is_array ? '[' : '{');
  uint32_t written = 0;
  uint32_t up_to_last_existing = 0;  // children, and their bytes
  size_t bytes_up_to_last_existing = text.size();
  // The items before a cut only hold their places, and those behind it are dropped.
  const TextRange uncut = is_array ? document_.uncut_items(container) : TextRange{0, UINT32_MAX};
  for (; written < uncut.first; ++written) text += written > 0 ? ",0" : "0";
  document_.reader().for_each_item(
      container.value, uncut.first, uncut.size(), [&](std::string_view name, Fragment child) {
        const bool exists = existing.contains(child.text.data());
        if (!exists && drops_members && drop_deleted_member(container, name)) return;
        if (written++ > 0) text += ',';
        if (!is_array) text.append("\"").append(name).append("\":");
        if (!exists) {
          // A removed item holds its place, because the slots of later items are their indexes.
          const std::string shorter = placeholder_for(child);
          text += shorter.empty() ? child.stored_text() : shorter;
          return;
        }
        const auto replacement = replacements.find(child.text.data());
        text += replacement != replacements.end() ? replacement->second : child.stored_text();
        up_to_last_existing = written;
        bytes_up_to_last_existing = text.size();
      });
  if (is_array && written - up_to_last_existing > kMostKeptRemovals) {
    text.resize(bytes_up_to_last_existing);
    drop_removals(container, up_to_last_existing);
  }
  text += is_array ? ']' : '}';
  if (text == container.value.text) return {};
  return with_kept_fingerprint(std::move(text), document_.reader().fingerprint(container.value));
}

std::string Compactor::placeholder_for(Fragment hidden) {
  if (hidden.text.size() < kLeastReplacedBytes || !may_amend(hidden)) return {};
  return with_kept_fingerprint(std::string(kPlaceholder), document_.reader().fingerprint(hidden));
}

// Returns false if the member must stay, because an assignment has lost against it.
bool Compactor::drop_deleted_member(Node& object, std::string_view escaped_name) {
  const std::string name = unescaped(escaped_name);
  Node member = document_.member(object, name);
  const std::string address = document_.address(member);
  if (document_.elements().contains(tagged(address, kValueTag))) return false;
  erased_.push_back(tagged(address, kDeletionTag));
  return true;
}

// The items from `first` on are no longer in the text.
void Compactor::drop_removals(Node& array, uint32_t first) {
  const std::string prefix =
      ArrayLayout::removed_prefix(document_.address(array), document_.reader().fingerprint(array.value));
  for (const Stored* const edit : document_.elements().all(prefix)) {
    const std::string_view slot = edit->id.substr(prefix.size());
    if (slot.size() == kSlotIndexBytes && index_in_slot(slot) >= first) erased_.emplace_back(edit->id);
  }
}

}  // namespace capstan::json
