#include "formats/feed/sibling_batches.h"

#include <algorithm>
#include <map>

#include "formats/feed/changes.h"

namespace capstan::backup {
namespace {

using ConflictingElements = std::map<std::pair<ElementKind, std::string_view>, ElementImage>;
using ConflictingKeys = std::map<std::pair<Database, std::string_view>, ConflictingElements>;

// The elements that have several siblings after all the changes.
ConflictingKeys final_conflicts(std::string_view changes) {
  ConflictingKeys keys;
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    const std::pair name(change.database, change.key);
    if (change.type == Change::Type::kClear)
      std::erase_if(keys, [&](const auto& key) { return key.first.first == change.database; });
    if (change.type == Change::Type::kReplace) keys.erase(name);
    Decoder body(change.body);
    for (ElementImage element; change.has_elements() && element.decode(body);) {
      if (element.siblings.size() > 1) {
        keys[name][{element.kind, element.id}] = element;
      } else if (const auto key = keys.find(name); key != keys.end()) {
        key->second.erase({element.kind, element.id});
      }
    }
  }
  return keys;
}

}  // namespace

std::vector<std::string> sibling_batches(std::string_view changes) {
  std::vector<std::string> batches;
  for (const auto& [name, elements] : final_conflicts(changes)) {
    for (const auto& [id, element] : elements) {
      batches.resize(std::max(batches.size(), element.siblings.size() - 1));
      for (size_t i = 1; i < element.siblings.size(); ++i) {
        std::string body;
        ElementImage{element.kind, element.id, {element.siblings[i]}, element.expire_at_ms}.encode(body);
        Change{Change::Type::kAddSibling, name.first, name.second, kNeverExpires, body}.encode(batches[i - 1]);
      }
    }
  }
  return batches;
}

}  // namespace capstan::backup
