// Files of this folder that are embedded in the binary (sources.cmake).
#pragma once

#include <string_view>

namespace capstan::http {

// Returns the content of "/console/index.html" and the like; empty if there is no such file.
std::string_view find_asset(std::string_view path);

}  // namespace capstan::http
