// What may be a client's name.
#pragma once

#include <string_view>

namespace capstan {

// Printable ASCII without spaces, so that CLIENT LIST can be read by programs.
inline bool valid_client_name(std::string_view name) {
  for (const char c : name) {
    if (c < '!' || c > '~') return false;
  }
  return true;
}

}  // namespace capstan
