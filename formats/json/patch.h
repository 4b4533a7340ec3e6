// Describes changed edits by paths, for a reader that has the document as ordinary JSON.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "formats/json/document.h"

namespace capstan::json {

// Sets or removes one value. A patch names items by their slots, so a sequence of patches can be applied again from an
// earlier point. To find a slot's index, the reader keeps the ids of the document's layout edits, as ArrayLayout does.
struct Patch {
  struct ItemStep {
    std::string array_address;
    uint32_t fingerprint = 0;  // of the array's text
    TextRange in_text;         // the items that no cut has removed
    std::string slot;
    std::string path = {};  // the member steps that follow
  };

  std::string path;  // up to the first array
  std::vector<ItemStep> items;
  std::string text;                       // empty for a removal
  std::string prefix;                     // of the ids of all edits within the value
  std::vector<std::string> layout_edits;  // the ids of those within the value

  void encode(std::string& bytes) const;
  // Returns false at the end of the input, and if it is malformed.
  bool decode(Decoder& in);
};

// Whether all servers read member_step() as this name. They disagree on spaces at the ends, and on escapes.
bool is_portable_name(std::string_view name);
// The step of a JSONPath to a member.
std::string member_step(std::string_view name);

// Returns the patches for these ids of edits or addresses, in the order in which they apply. May throw a Rejection.
std::vector<Patch> patches_for(Document& document, std::span<const std::string> ids);

}  // namespace capstan::json
