#include "server/acl/selector.h"

#include "base/text.h"
#include "server/table/key_positions.h"

namespace capstan::acl {
namespace {

using Reason = Denial::Reason;

Error rule_syntax_error() { return {ErrorCode::kInvalid, "Syntax error"}; }

Error pattern_after_star(const std::string& kind, const std::string& listed) {
  return {ErrorCode::kInvalid, "Adding a pattern after the * pattern (or the 'all" + kind +
                                   "' flag) is not valid and does not have any effect. Try 'reset" + kind +
                                   "' to start with an empty list of " + listed};
}

// SORT's patterns can lead to any key.
std::optional<Denial> find_sort_pattern(const CommandSpec& spec, Words words) {
  for (size_t i = 2; i + 1 < words.size(); ++i) {
    if (same_word(words[i], "get")) return Denial{Reason::kSortGet, &spec, words[i + 1], i + 1};
    const bool by = same_word(words[i], "by");
    if (by || same_word(words[i], "store")) ++i;
    if (by && words[i].contains('*')) return Denial{Reason::kSortBy, &spec, words[i], i};
  }
  return std::nullopt;
}

}  // namespace

// ---- rules

Result<> Selector::apply(std::string_view rule) {
  if (rule.empty() || rule.find_first_of(kSeparators) != rule.npos) return rule_syntax_error();
  if (rule[0] == '+' || rule[0] == '-') return commands_.apply(rule[0] == '+', rule.substr(1));
  if (rule[0] == '~' || rule[0] == '%') return add_key_pattern(rule);
  if (rule[0] == '&') return add_channel_pattern(rule.substr(1));
  if (same_word(rule, "allcommands")) return apply("+@all");
  if (same_word(rule, "nocommands")) return apply("-@all");
  if (same_word(rule, "allkeys")) return apply("~*");
  if (same_word(rule, "allchannels")) return apply("&*");
  if (same_word(rule, "alldbs")) return {};  // Valkey writes it; every user has all databases here
  if (same_word(rule, "resetkeys")) {
    keys_.clear();
    all_keys_ = 0;
  } else if (same_word(rule, "resetchannels")) {
    channels_.clear();
    all_channels_ = false;
  } else {
    return rule_syntax_error();
  }
  return {};
}

Result<> Selector::add_key_pattern(std::string_view rule) {
  if (all_keys_ == kKeyReadWrite && rule != "~*") return pattern_after_star("keys", "patterns");
  const size_t tilde = rule.find('~');
  if (tilde == rule.npos || tilde == 1) return rule_syntax_error();
  KeyAccess access = tilde == 0 ? kKeyReadWrite : 0;
  for (size_t i = 1; i < tilde; ++i) {
    const char letter = to_lower(rule[i]);
    if (letter != 'r' && letter != 'w') return rule_syntax_error();
    access |= letter == 'r' ? kKeyRead : kKeyWrite;
  }
  const std::string_view pattern = rule.substr(tilde + 1);
  if (pattern == "*") all_keys_ |= access;
  if (all_keys_ == kKeyReadWrite) {
    keys_.clear();
    keys_.push_back({"*", kKeyReadWrite});
  } else if (KeyPattern* const same = keys_.find(pattern)) {
    same->access |= access;
  } else {
    keys_.push_back({std::string(pattern), access});
  }
  return {};
}

Result<> Selector::add_channel_pattern(std::string_view pattern) {
  if (pattern == "*") {
    all_channels_ = true;
    channels_.clear();
    return {};
  }
  if (all_channels_) return pattern_after_star("channels", "channels");
  if (!allows_channel(pattern, true)) channels_.push_back({std::string(pattern)});
  return {};
}

// ---- checks

std::optional<Denial> Selector::check(const CommandSpec& spec, Words words) const {
  if (!commands_.allows(spec, words)) return Denial{Reason::kCommand, &spec};
  const CommandTraits& traits = traits_of(spec);
  if (traits.channels == ChannelArguments::kNone)
    return all_keys_ == kKeyReadWrite ? std::nullopt : check_keys(spec, traits, words);
  for (size_t i = 1; i < (traits.channels == ChannelArguments::kOne ? 2 : words.size()); ++i) {
    if (!allows_channel(words[i], traits.channels == ChannelArguments::kPatterns))
      return Denial{Reason::kChannel, &spec, words[i], i};
  }
  return std::nullopt;
}

std::optional<Denial> Selector::check_keys(const CommandSpec& spec, const CommandTraits& traits, Words words) const {
  if (spec.all_keys != AllKeys::kNo) {
    if ((all_keys_ & (spec.all_keys == AllKeys::kReads ? kKeyRead : kKeyWrite)) != 0) return std::nullopt;
    return Denial{Reason::kAllKeys, &spec, "*"};
  }
  if (!traits.has_keys) return std::nullopt;
  size_t refused = 0;
  KeyAccess needed = traits.first_key;
  for_each_key(spec, words, [&](size_t i) {
    const bool allowed =
        allows_key(words[i], needed) || (traits.variable_access && allows_key(words[i], exact_access(spec, words)));
    if (!allowed && refused == 0) refused = i;
    needed = traits.other_keys;
  });
  if (refused != 0) return Denial{Reason::kKey, &spec, words[refused], refused};
  return traits.has_sort_patterns && (all_keys_ & kKeyRead) == 0 ? find_sort_pattern(spec, words) : std::nullopt;
}

bool Selector::allows_key(std::string_view key, KeyAccess access) const {
  return keys_.match(key, [access](const KeyPattern& each) { return (each.access & access) == access; }) != nullptr;
}

bool Selector::allows_channel(std::string_view name, bool is_pattern) const {
  return all_channels_ || (is_pattern ? channels_.contains(name) : channels_.match(name) != nullptr);
}

// ---- text

std::string Selector::describe_keys() const {
  constexpr std::string_view kPrefixes[] = {"", "%R~", "%W~", "~"};
  std::string text;
  for (const KeyPattern& each : keys_)
    text.append(text.empty() ? "" : " ").append(kPrefixes[each.access]) += each.pattern;
  return text;
}

std::string Selector::describe_channels() const {
  std::string text = all_channels_ ? "&*" : "";
  for (const ChannelPattern& each : channels_) text.append(text.empty() ? "&" : " &").append(each.pattern);
  return text;
}

std::string Selector::describe() const {
  std::string text = keys_.empty() ? "" : describe_keys() + ' ';
  if (!all_channels_) text += "resetchannels ";
  if (all_channels_ || !channels_.empty()) text += describe_channels() + ' ';
  return text + describe_commands();
}

}  // namespace capstan::acl
