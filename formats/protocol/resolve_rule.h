// The `resolve` directives.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "quorum/model/resolve.h"
#include "resp/glob_rules.h"

namespace capstan {

struct ResolveRule {
  // Returns nullopt if the script fails.
  using Merge = std::optional<std::string> (*)(const std::string& script, std::string_view key,
                                               std::span<const Sibling> siblings);

  std::string pattern;  // a glob
  Policy policy = Policy::kLww;
  // Of Policy::kLua.
  std::string script;
  Merge merge = nullptr;
};

// The first match wins, and the default is lww.
using ResolveRules = resp::GlobRules<ResolveRule>;

}  // namespace capstan
