// Reads JSON text.
#pragma once

#include <string_view>

#include "server/json/value.h"

namespace capstan::json {

// Adds the text to `total`, and stops when that exceeds the limits. `depth` counts the arrays and objects around the
// value. A repeated name keeps its first position and its last value.
Result<Value> parse(std::string_view text, Size& total, unsigned depth = 0);

// A quick check for stored text that goes into a reply unparsed. True means that it follows JSON's grammar and has no
// white space. False means that parse() has to decide.
bool is_compact(std::string_view text, unsigned depth);

}  // namespace capstan::json
