#pragma once

#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan {

// The error for a directive or a value that the server refuses.
inline Error wrong(std::string_view message) { return {ErrorCode::kInvalid, std::string(message)}; }

}  // namespace capstan
