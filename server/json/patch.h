// Describes changed edits by paths, for a reader that has the document as ordinary JSON.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "server/json/document.h"

namespace capstan::json {

// Patches give values, so a sequence of them can be applied again from an earlier point.
struct Patch {
  enum class Kind : uint8_t {
    kSet = 0,     // the one text is the value
    kDelete = 1,  // of a member
    kTail = 2,    // the texts are the array's items from `first` on
  };

  Kind kind = Kind::kSet;
  std::string element;  // the id of the top-level member or root element that it lies in
  std::string path = {};
  uint64_t first = 0;
  std::vector<std::string> texts = {};

  void encode(std::string& bytes) const;
  // Returns false at the end of the input, and if it is malformed.
  bool decode(Decoder& in);
};

// The step of a JSONPath to a member.
std::string member_step(std::string_view name);

// Returns the patches for these ids of edits or addresses, in the order in which they apply. May throw a Rejection.
std::vector<Patch> patches_for(Document& document, std::span<const std::string> ids);

}  // namespace capstan::json
