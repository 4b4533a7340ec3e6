// Capstan answers SENTINEL about its own nodes, and cannot watch a Redis. This warns of a configuration that expects
// it.
#pragma once

#include <optional>
#include <string>

#include "server/config/settings.h"

namespace capstan {

// Returns a warning if the master of `sentinel monitor` is certainly no node of this cluster. It resolves no names.
std::optional<std::string> sentinel_hint(const Settings& settings);

}  // namespace capstan
