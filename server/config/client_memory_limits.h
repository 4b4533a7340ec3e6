// The directive maxmemory-clients (docs/reference/clients.md, "Memory and idle clients").
#pragma once

#include "server/config/directives.h"

namespace capstan {

// Takes "auto", bytes, or a percentage such as "10%".
Result<std::string> parse_client_memory(std::span<const std::string_view> words, const std::string& old);
// Precondition: the other directives are stored, and machine_memory is set.
ClientMemoryLimits client_memory_limits(const Settings& settings);

}  // namespace capstan
