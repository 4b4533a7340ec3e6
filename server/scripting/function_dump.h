// The payload of FUNCTION DUMP and RESTORE. It is Redis' format, so libraries can move between the two servers.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan::scripting {

std::string encode_function_dump(std::span<const std::string> sources);
// Errors are ready to be replied.
Result<std::vector<std::string>> decode_function_dump(std::string_view payload, size_t max_source_bytes);

}  // namespace capstan::scripting
