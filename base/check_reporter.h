// Lets a program report a failed CHECK in its own way. It is apart from check.h, which nearly every file includes.
#pragma once

#include <string_view>

namespace capstan {

using CheckReporter = void (*)(const char* file, int line, const char* condition, std::string_view why);

// If it is set, check_failed() calls it first, and it should end the process. Set it before other threads start.
inline CheckReporter check_reporter = nullptr;

}  // namespace capstan
