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

// Returns the canonical compact text. `depth` counts the arrays and objects around the value.
Result<std::string> normalize(std::string_view text, unsigned depth = 0);
Result<Elements> to_elements(std::string_view text);
// Takes the elements in any order, and does not check their texts.
std::string from_elements(const Elements& elements);

}  // namespace capstan::json
