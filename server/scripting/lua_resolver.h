// The conflict policy `lua`: a script that merges siblings. It has no access to the server. Any thread may call these.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"
#include "formats/protocol/resolve_rule.h"

namespace capstan {

Result<> check_lua_resolver(std::string_view source);
// A ResolveRule::Merge. It logs why a script has failed. The script's memory counts towards the running command, so it
// may throw like a MemoryMeter.
std::optional<std::string> run_lua_resolver(const std::string& source, std::string_view key,
                                            std::span<const Sibling> siblings);
// The memory that this thread keeps between such scripts.
size_t lua_resolver_bytes();

}  // namespace capstan
