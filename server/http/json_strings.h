// Bytes in a JSON string: escaped if they are UTF-8, and otherwise in base64. No function here includes the quotes.
#pragma once

#include <absl/strings/escaping.h>

#include <string>
#include <string_view>

#include "formats/json/strings.h"

namespace capstan::http {

// Long strings are encoded in slices. This is a multiple of three, so that base64 pads only the end of a string.
inline constexpr size_t kSliceBytes = 48 << 10;

inline size_t base64_size(std::string_view bytes) { return (bytes.size() + 2) / 3 * 4; }

inline void append_base64(std::string& out, std::string_view bytes) {
  out += absl::Base64Escape(absl::string_view(bytes.data(), bytes.size()));
}

}  // namespace capstan::http
