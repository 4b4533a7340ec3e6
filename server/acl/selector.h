// One set of permissions: commands, key patterns and channel patterns. A command must fit a single selector entirely.
#pragma once

#include <optional>

#include "resp/glob_rules.h"
#include "server/acl/command_rules.h"
#include "server/acl/denial.h"

namespace capstan::acl {

// Names and rules are stored between these characters without quoting, so they cannot contain any.
inline constexpr std::string_view kSeparators{" \t\n\v\f\r\0", 7};

class Selector {
 public:
  explicit Selector(bool all_channels) : all_channels_(all_channels) {}

  Result<> apply(std::string_view rule);

  // Precondition: the arity fits.
  std::optional<Denial> check(const CommandSpec& spec, Words words) const;
  // A subscription to a pattern needs that very pattern among the rules.
  bool allows_channel(std::string_view name, bool is_pattern) const;
  bool reads_all_keys() const { return (all_keys_ & kKeyRead) != 0; }
  bool allows_all() const { return all_keys_ == kKeyReadWrite && all_channels_ && commands_.allows_all(); }

  std::string describe_commands() const { return commands_.describe(); }
  std::string describe_keys() const;
  std::string describe_channels() const;
  // Rules that recreate it, whatever acl-pubsub-default says.
  std::string describe() const;

 private:
  struct KeyPattern {
    std::string pattern;
    KeyAccess access;
  };
  struct ChannelPattern {
    std::string pattern;
  };

  Result<> add_key_pattern(std::string_view rule);
  Result<> add_channel_pattern(std::string_view pattern);
  bool allows_key(std::string_view key, KeyAccess access) const;
  std::optional<Denial> check_keys(const CommandSpec& spec, const CommandTraits& traits, Words words) const;

  CommandRules commands_;
  resp::GlobRules<KeyPattern> keys_;
  KeyAccess all_keys_ = 0;  // that of the pattern "*"
  resp::GlobRules<ChannelPattern> channels_;
  bool all_channels_;
};

}  // namespace capstan::acl
