#include "server/config/configured_users.h"

#include <unistd.h>

#include "base/text.h"
#include "base/text_file.h"
#include "server/config/config.h"
#include "server/config/config_rewrite.h"
#include "server/config/config_text.h"
#include "server/config/value_text.h"

namespace capstan {
namespace {

// The users that the main file with this content, its includes and the environment define.
Result<acl::Users> users_defined_by(const Settings& settings, std::string_view content) {
  Configuration reloaded;
  if (const Result<> read = reloaded.read_text(settings.config_file, content); !read) return read.error();
  if (const Result<> read = reloaded.read_arguments({}, environ); !read) return read.error();
  Settings stored;
  for (const Directive* const directive : {find_directive("user"), find_directive("acl-pubsub-default")})
    directive->store(stored, reloaded.values()[directive_number(*directive)]);
  return read_configured_users(stored);
}

}  // namespace

Result<acl::Users> read_configured_users(const Settings& settings) {
  if (!settings.acl_file.empty()) {
    if (!settings.user_lines.empty())
      return Error{ErrorCode::kInvalid, "use either `user` lines or `aclfile`, not both"};
    const Result<std::string> text = read_text_file(settings.acl_file);
    if (!text) return Error{text.error().code, "aclfile: " + text.error().message};
    return acl::parse_users(*text, settings.acl_file, settings.acl_all_channels);
  }
  acl::Users users;
  for (const std::vector<std::string>& line : settings.user_lines) {
    const Result<acl::UserSnapshot> user =
        acl::parse_user(line[0], views_of(std::span(line).subspan(1)), settings.acl_all_channels);
    if (!user) return Error{ErrorCode::kInvalid, "user " + line[0] + ": " + user.error().message};
    users[line[0]] = *user;
  }
  return users;
}

Result<acl::Users> rewrite_user_lines(const Settings& settings, const acl::Users& configured, const acl::Users& users) {
  const Result<std::string> old = read_text_file(settings.config_file);
  if (!old) return old.error();
  const Result<acl::Users> before = users_defined_by(settings, *old);
  if (before && acl::differing_users(*before, users).empty()) return configured;
  std::string content;
  for (const std::string_view line : config_lines(*old)) {
    const Result<std::vector<std::string>> words = config_words(line);
    if (!words || words->empty() || !same_word(words->front(), "user")) content.append(line).append("\n");
  }
  for (const auto& [name, user] : users) content.append(join_words(acl::split_rules(user->describe()))).append("\n");
  Result<acl::Users> after = users_defined_by(settings, content);
  if (!after) return after.error();
  if (const Result<> replaced = replace_config_file(settings.config_file, content); !replaced) return replaced.error();
  // The flags cannot be read again, but they account for the configured users that the other sources did not define.
  acl::copy_users(acl::differing_users(before ? *before : acl::Users(), configured), configured, *after);
  return after;
}

}  // namespace capstan
