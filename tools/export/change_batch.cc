#include "tools/export/change_batch.h"

#include <algorithm>

#include "formats/feed/database_marks.h"

namespace capstan::tools {

using backup::Change;
using backup::ElementImage;

// The image of a whole key begins with the elements of its visible type.
KeyDelta::KeyDelta(std::span<const Change> changes)
    : history(changes),
      key(changes[0].key),
      replaces(changes[0].type == Change::Type::kReplace),
      expire_at_ms(changes.back().expire_at_ms) {
  for (const Change& change : changes) {
    if (change.is_note()) continue;
    if (change.type == Change::Type::kSplice) {
      kind = ElementKind::kString;
      splices.push_back(change.body);
      continue;
    }
    for_each_encoded<ElementImage>(change.body, [&](const ElementImage& element) {
      if (!kind || (change.type == Change::Type::kUpdate && !element.siblings.empty())) kind = element.kind;
      has_type_conflict |= change.type == Change::Type::kReplace && element.kind != kind;
      elements.push_back(element);
    });
  }
  std::erase_if(elements, [this](const ElementImage& element) { return element.kind != kind; });
  if (elements.size() < 2) return;
  std::ranges::reverse(elements);  // so that the last image of an element stays
  std::ranges::stable_sort(elements, {}, &ElementImage::id);
  const auto same_id = [](const ElementImage& a, const ElementImage& b) { return a.id == b.id; };
  elements.erase(std::unique(elements.begin(), elements.end(), same_id), elements.end());
}

std::string_view ChangeBatch::own(std::string bytes) {
  if (bytes.empty()) return {};
  bytes_ += bytes.size();
  return owned_.emplace_back(std::move(bytes));
}

void ChangeBatch::add(const Change& change, SlotRange slots) {
  ++changes_;
  if (change.database == kFunctionDatabase) return add_code(change);
  Keys& database = databases_.at(change.database);
  if (change.type == Change::Type::kClear) {
    database.flushed.push_back(slots);
    absl::erase_if(database.keys, [slots](const auto& key) { return slots.contains(slot_of(key.first)); });
    return;
  }
  Key& key = database.keys[change.key];
  if (change.type == Change::Type::kReplace) key = {};
  key.changes.push_back(change);
}

void ChangeBatch::add_kept(const Change& change) {
  ++changes_;
  std::vector<Change>& kept = databases_.at(change.database).keys[change.key].kept;
  if (change.type == Change::Type::kReplace) kept.clear();
  kept.push_back(change);
}

void ChangeBatch::add_code(const Change& change) {
  constexpr std::string_view kSourcesKey = "sources";  // see scripting/script_store.cc
  const bool clears = change.type == Change::Type::kClear;
  if (clears || is_swap(change)) new_map_ = database_map_in(change).value_or(DatabaseMap());
  if (!clears && change.key != kSourcesKey) return;
  if (change.type != Change::Type::kUpdate) functions_ = {true, {}};
  for_each_encoded<ElementImage>(change.body, [this](const ElementImage& library) {
    functions_.sources[library.id] = library.siblings.empty() ? std::nullopt : std::optional(library.siblings[0].bytes);
  });
}

}  // namespace capstan::tools
