#include "server/config/configured_users.h"

#include <unistd.h>

#include "base/text_file.h"
#include "server/config/config.h"
#include "server/config/config_rewrite.h"
#include "server/config/config_text.h"
#include "server/config/value_text.h"
#include "server/process/text.h"

namespace capstan {
namespace {

// The description of the users that the main file with this content, its includes and the environment define.
Result<std::string> users_defined_by(const Settings& settings, std::string_view content) {
  Configuration reloaded;
  if (const Result<> read = reloaded.read_text(settings.config_file, content); !read) return read.error();
  if (const Result<> read = reloaded.read_arguments({}, environ); !read) return read.error();
  Settings stored;
  for (const Directive* const directive : {find_directive("user"), find_directive("acl-pubsub-default")})
    directive->store(stored, reloaded.values()[directive_number(*directive)]);
  const Result<acl::Users> users = read_configured_users(stored);
  if (!users) return users.error();
  return acl::describe_users(*users);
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

Result<bool> rewrite_user_lines(const Settings& settings, const acl::Users& configured, const acl::Users& users) {
  const Result<std::string> old = read_text_file(settings.config_file);
  if (!old) return old.error();
  const Result<std::string> before = users_defined_by(settings, *old);
  const std::string wanted = acl::describe_users(users);
  const bool no_other_source = before && *before == acl::describe_users(configured);
  if (before && *before == wanted) return no_other_source;
  std::string content;
  for (const std::string_view line : config_lines(*old)) {
    const Result<std::vector<std::string>> words = config_words(line);
    if (!words || words->empty() || !same_word(words->front(), "user")) content.append(line).append("\n");
  }
  for (const auto& [name, user] : users) content.append(join_words(acl::split_rules(user->describe()))).append("\n");
  const Result<std::string> after = users_defined_by(settings, content);
  if (!after) return after.error();
  if (const Result<> replaced = replace_config_file(settings.config_file, content); !replaced) return replaced.error();
  return no_other_source && *after == wanted;
}

}  // namespace capstan
