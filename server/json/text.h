// Converts between JSON text and the elements that store a document (quorum/model/json_elements.h). The messages of
// errors are ready to be replied.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/result.h"

namespace capstan::json {

using Elements = std::vector<std::pair<std::string, std::string>>;  // id, value

// Returns the canonical compact text for a member or for the root element. The root element cannot have members,
// because those are elements of their own.
Result<std::string> element_text(std::string_view id, std::string_view text);
// Takes the elements in any order, and does not check their texts.
std::string from_elements(const Elements& elements);

}  // namespace capstan::json
