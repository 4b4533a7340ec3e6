// The conditions IFEQ, IFNE, IFDEQ and IFDNE, which SET and DELEX share.
#pragma once

#include <optional>
#include <string_view>

#include "server/commands/data/strings/set_options.h"
#include "server/eval/string_operations.h"

namespace capstan {

// Returns whether the condition holds. A missing key differs from every operand. For a malformed digest it replies an
// error and returns nullopt. Preconditions: compares_value(condition), and the key is a string or missing.
std::optional<bool> comparison_holds(Call& call, SetOptions::Condition condition, std::string_view operand,
                                     const StringRead& read);

}  // namespace capstan
