// The text of a configuration file, whichever editor saved it.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan {

// Returns UTF-8 without a byte order mark. A file with CR as its only line end gets LF instead.
Result<std::string> read_config_text(const std::string& path);

// The lines without their LF.
std::vector<std::string_view> config_lines(std::string_view text);

// A line's directive name and arguments; none for a comment or a blank line. Unicode spaces count as white space around
// the name only, because a value may contain them.
Result<std::vector<std::string>> config_words(std::string_view line);

}  // namespace capstan
