// What this server says that it is.
#pragma once

#include <string_view>

namespace capstan {

inline constexpr std::string_view kCapstanVersion = "0.8.0";
// The level of compatibility, which clients look for.
inline constexpr std::string_view kRedisVersion = "7.4.0";

}  // namespace capstan
