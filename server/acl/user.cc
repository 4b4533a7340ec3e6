#include "server/acl/user.h"

#include <absl/strings/escaping.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>

#include <algorithm>
#include <tuple>

#include "base/text.h"

namespace capstan::acl {
namespace {

constexpr size_t kHashDigits = 2 * SHA256_DIGEST_LENGTH;
constexpr size_t kMaxRules = 4096;
constexpr std::string_view kLevelRule = "consistency=";

Error invalid_rule(std::string message) { return {ErrorCode::kInvalid, std::move(message)}; }
Error too_many_rules() { return invalid_rule("A user can have at most " + std::to_string(kMaxRules) + " rules"); }

std::string hash_password(std::string_view password) {
  unsigned char digest[SHA256_DIGEST_LENGTH];
  SHA256(reinterpret_cast<const unsigned char*>(password.data()), password.size(), digest);
  return absl::BytesToHexString({reinterpret_cast<const char*>(digest), sizeof digest});
}

// A bare word may be a part of a password that was not quoted.
bool may_be_secret(std::string_view rule) {
  return rule.find_first_of("+-~%&(") != 0 || rule.find_first_of("><#!") != rule.npos;
}

}  // namespace

std::vector<std::string_view> split_rules(std::string_view text) {
  std::vector<std::string_view> rules;
  for (size_t at = 0; (at = text.find_first_not_of(kSeparators, at)) != text.npos; at += rules.back().size())
    rules.push_back(text.substr(at, text.find_first_of(kSeparators, at) - at));
  return rules;
}

// ---- rules

User User::superuser(std::string_view name) {
  User user(name, true);
  CHECK(user.apply(split_rules("on nopass ~* +@all"), true, false).ok());
  return user;
}

Result<> User::apply(Words rules, bool all_channels, bool hide_secrets) {
  if (name_.empty()) return invalid_rule("Usernames can't be empty");
  if (name_.find_first_of(kSeparators) != name_.npos)
    return invalid_rule("Usernames can't contain spaces or null characters");
  size_t count = rules.size();
  for (const std::string_view rule : rules)
    count += std::count_if(rule.begin(), rule.end(), [](char c) { return kSeparators.contains(c); });
  if (count > kMaxRules) return too_many_rules();
  for (size_t i = 0; i < rules.size(); ++i) {
    const size_t start = i;
    const auto quoted = [&](std::string_view text) {
      return hide_secrets && may_be_secret(text) ? "number " + std::to_string(start + 1)
                                                 : '\'' + std::string(text) + '\'';
    };
    std::string rule(rules[i]);
    while (rule.starts_with('(') && !rule.ends_with(')')) {
      if (++i == rules.size())
        return invalid_rule("Unmatched parenthesis in acl selector starting at " + quoted(rules[start]) + '.');
      rule.append(" ").append(rules[i]);
    }
    if (const Result<> applied = apply_rule(rule, all_channels); !applied)
      return invalid_rule("Error in ACL SETUSER modifier " + quoted(rule) + ": " + applied.error().message);
  }
  unrestricted_ = selectors_[0].allows_all();
  update_line();
  return static_cast<size_t>(std::count(line_.begin(), line_.end(), ' ')) > kMaxRules + 1 ? too_many_rules()
                                                                                          : Result<>();
}

Result<> User::apply_rule(std::string_view rule, bool all_channels) {
  if (rule.empty()) return {};
  if (rule.find_first_of("><#!") == 0) return apply_password_rule(rule[0], rule.substr(1));
  if (rule[0] == '(') return add_selector(rule.substr(1, rule.size() - 2), all_channels);
  const std::string word = lower(rule);
  if (word == "on" || word == "off") {
    enabled_ = word == "on";
  } else if (word == "nopass" || word == "resetpass") {
    nopass_ = word == "nopass";
    hashes_.clear();
  } else if (word == "sanitize-payload" || word == "skip-sanitize-payload") {
    payloads_ = word == "sanitize-payload" ? Payloads::kSanitize : Payloads::kSkipSanitize;
  } else if (word == "clearselectors") {
    selectors_.erase(selectors_.begin() + 1, selectors_.end());
  } else if (word.starts_with(kLevelRule)) {
    return set_level(word.substr(kLevelRule.size()));
  } else if (word == "resetconsistency") {
    level_text_.clear();
  } else if (word == "reset") {
    *this = User(name_, all_channels);
    payloads_ = Payloads::kSanitize;
  } else {
    return selectors_[0].apply(rule);
  }
  return {};
}

Result<> User::apply_password_rule(char sign, std::string_view text) {
  const std::string hash = sign == '>' || sign == '<' ? hash_password(text) : std::string(text);
  if (hash.size() != kHashDigits || hash.find_first_not_of("0123456789abcdef") != hash.npos) {
    return invalid_rule(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters");
  }
  if (sign == '>' || sign == '#') {
    if (!std::ranges::contains(hashes_, hash)) hashes_.push_back(hash);
    nopass_ = false;
  } else if (std::erase(hashes_, hash) == 0) {
    return invalid_rule("The password you are trying to remove from the user does not exist");
  }
  return {};
}

Result<> User::add_selector(std::string_view rules, bool all_channels) {
  Selector& selector = selectors_.emplace_back(all_channels);
  for (const std::string_view rule : split_rules(rules)) {
    if (Result<> applied = selector.apply(rule); !applied) return applied;
    // It would end the selector when the user is read back.
    if (rule.ends_with(')')) return invalid_rule("A pattern in a selector cannot end with ')'; write '[)]'");
  }
  return {};
}

Result<> User::set_level(const std::string& text) {
  constexpr size_t kMaxBytes = 256;
  if (text.size() > kMaxBytes) return invalid_rule("The level and its options are too long");
  const Result<Consistency> parsed = parse_default_consistency(split_at(text, ","));
  if (!parsed) return invalid_rule(parsed.error().message.substr(std::string_view("ERR ").size()));
  if (parsed->importer != 0 || parsed->trace.is_set()) return invalid_rule("A user cannot have IMPORT or TRACEPARENT");
  level_ = *parsed;
  level_text_ = text;
  return {};
}

void User::set_password(std::string_view password) {
  nopass_ = password.empty();
  hashes_.clear();
  if (!nopass_) hashes_.push_back(hash_password(password));
  update_line();
}

// ---- checks

bool User::has_password(std::string_view password) const {
  const std::string given = hash_password(password);
  return nopass_ || std::any_of(hashes_.begin(), hashes_.end(), [&given](const std::string& hash) {
           return CRYPTO_memcmp(hash.data(), given.data(), kHashDigits) == 0;
         });
}

std::optional<Denial> User::check(const CommandSpec& spec, Words words) const {
  Denial closest{Denial::Reason::kCommand, &spec};
  for (const Selector& selector : selectors_) {
    const std::optional<Denial> denial = selector.check(spec, words);
    if (!denial) return std::nullopt;
    if (std::tie(denial->reason, denial->position) > std::tie(closest.reason, closest.position)) closest = *denial;
  }
  return closest;
}

bool User::allows_channel(std::string_view channel, bool is_pattern) const {
  return std::any_of(selectors_.begin(), selectors_.end(),
                     [&](const Selector& selector) { return selector.allows_channel(channel, is_pattern); });
}

// ---- text

std::vector<std::string_view> User::flags() const {
  std::vector<std::string_view> names = {enabled_ ? "on" : "off"};
  if (nopass_) names.emplace_back("nopass");
  if (payloads_ != Payloads::kUnspecified)
    names.emplace_back(payloads_ == Payloads::kSanitize ? "sanitize-payload" : "skip-sanitize-payload");
  return names;
}

std::string User::describe_permissions() const {
  std::string text = selectors_[0].describe();
  for (size_t i = 1; i < selectors_.size(); ++i) text.append(" (").append(selectors_[i].describe()).append(")");
  return text;
}

void User::update_line() {
  line_ = "user " + name_;
  for (const std::string_view flag : flags()) line_.append(" ").append(flag);
  for (const std::string& hash : hashes_) line_.append(" #").append(hash);
  line_.append(" ").append(describe_permissions());
  if (level() != nullptr) line_.append(" ").append(kLevelRule).append(level_text_);
}

}  // namespace capstan::acl
