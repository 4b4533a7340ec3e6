// The text of a script or function library: its SHA-1 and its "#!lua" line. Errors are ready to be replied.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan::scripting {

// Bit i stands for kScriptFlagNames[i]. The last three concern states of Redis that do not exist here.
using ScriptFlags = uint32_t;
inline constexpr std::array<std::string_view, 5> kScriptFlagNames = {"no-writes", "allow-oom", "allow-stale",
                                                                     "no-cluster", "allow-cross-slot-keys"};
inline constexpr ScriptFlags kNoWrites = 1;
inline constexpr ScriptFlags kAllowOom = 2;
// Returns 0 if there is no such flag.
ScriptFlags script_flag(std::string_view name);

inline constexpr size_t kSha1Digits = 40;
std::string sha1_hex(std::string_view bytes);

// Keeps the line break, and so the line numbers.
std::string_view without_shebang(std::string_view source);
// nullopt: the script has no shebang line.
Result<std::optional<ScriptFlags>> parse_script_flags(std::string_view source);
Result<std::string> parse_library_name(std::string_view source);
// Of a library or function.
Result<> check_name(std::string_view name);

inline Error script_error(std::string_view message) { return {ErrorCode::kInvalid, "ERR " + std::string(message)}; }

}  // namespace capstan::scripting
