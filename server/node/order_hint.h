// Key patterns mix levels on the connections of an unchanged application, which is slow in any order but `key`. The
// server tells the operator so.
#pragma once

#include <optional>
#include <string>

#include "server/config/settings.h"

namespace capstan {

// Returns the warning if the settings call for it.
std::optional<std::string> order_hint(const Settings& settings);
// Logs the warning if it applies, unless it applied before and the change has kept the patterns.
void log_order_hint(const Settings& before, const Settings& after);

}  // namespace capstan
