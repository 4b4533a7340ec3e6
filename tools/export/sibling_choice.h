// Chooses among siblings by the source's `resolve` rules. Unlike a STRONG read, this leaves the source's siblings as
// they are.
#pragma once

#include "formats/feed/changes.h"
#include "formats/protocol/resolve_rule.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools {

class SiblingChoice {
 public:
  // `rules` is the value of CONFIG GET resolve.
  explicit SiblingChoice(std::string_view rules = {});

  uint64_t fingerprint() const { return fingerprint_; }
  Policy policy_of(std::string_view key) const;
  // Returns nullopt if a read would answer CONFLICT. Scripts of the policy `lua` run on `server`.
  std::optional<std::string> choose(std::string_view key, const backup::ElementImage& element,
                                    ServerConnection& server) const;

 private:
  ResolveRules rules_;
  uint64_t fingerprint_;
};

}  // namespace capstan::tools
