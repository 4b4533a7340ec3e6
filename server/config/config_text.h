// The lines and words of a configuration file.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan {

// The lines without their LF.
std::vector<std::string_view> config_lines(std::string_view text);

// A line's directive name and arguments; none for a comment or a blank line. Unicode spaces count as white space around
// the name only, because a value may contain them.
Result<std::vector<std::string>> config_words(std::string_view line);

}  // namespace capstan
