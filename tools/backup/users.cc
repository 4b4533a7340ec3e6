#include "tools/backup/users.h"

#include <absl/strings/str_split.h>

namespace capstan::backup {
namespace {

// Only one node has it, and only for as long as its configuration says so.
constexpr char kRecoveryUser[] = "capstan-recovery";

void add_user_line(UserRules& users, std::string_view line) {
  const std::vector<std::string> parts = absl::StrSplit(std::string(line), absl::MaxSplits(' ', 2));
  if (parts.size() != 3 || parts[0] != "user") throw std::runtime_error("a line of the list of users is malformed");
  if (parts[1] != kRecoveryUser) users[parts[1]] = parts[2];
}

// The rule `reset` adds the flag sanitize-payload, which has no effect.
std::vector<std::string> effective_rules(const std::string& rules) {
  std::vector<std::string> words = absl::StrSplit(rules, ' ', absl::SkipEmpty());
  std::erase(words, "sanitize-payload");
  return words;
}

}  // namespace

UserRules list_users(const JsonTransport& server) {
  UserRules users;
  for (const tools::Json& line : server({"ACL", "LIST"})) add_user_line(users, line.get<std::string>());
  return users;
}

bool back_up_users(const JsonTransport& source, ObjectStore& store, const Backup& backup) {
  if (!store.encrypts()) return false;
  std::string text;
  try {
    for (const auto& [name, rules] : list_users(source)) text.append("user ").append(name + ' ').append(rules + '\n');
  } catch (const tools::ReplyError& error) {
    if (error.is_denial() || error.is(tools::ErrorKind::kUnsupported)) return false;
    throw;
  }
  store.put(backup.users().name, text);
  return true;
}

UserRules read_users(ObjectStore& store, const Backup& backup) {
  constexpr size_t kMaxBytes = 64 << 20;
  if (!backup.has_users) {
    throw std::runtime_error(
        "backup " + backup.id +
        " has no users: it is unencrypted or of an earlier release, its user lacked +acl|list, or " +
        backup.users().name + " was deleted");
  }
  ByteReader file(store.open_encrypted(backup.users()));
  const std::string text = file.take(kMaxBytes);
  if (!file.at_end()) throw DamagedFile(backup.users().name, "it is too large");
  UserRules users;
  for (const auto line : absl::StrSplit(text, '\n', absl::SkipEmpty())) add_user_line(users, std::string(line));
  return users;
}

RestoredUsers restore_users(const UserRules& users, const JsonTransport& target, const std::string& own_name,
                            bool replace) {
  const UserRules present = list_users(target);
  RestoredUsers result;
  for (const auto& [name, rules] : users) {
    std::vector<std::string> command = effective_rules(rules);
    const bool exists = present.contains(name);
    if (exists && effective_rules(present.at(name)) == command) continue;
    if (name == own_name || (exists && !replace)) {
      result.kept.push_back(name);
      continue;
    }
    command.insert(command.begin(), {"ACL", "SETUSER", name, "reset"});
    try {
      target(command);
      (exists ? result.replaced : result.created).push_back(name);
    } catch (const tools::ReplyError& error) {
      result.failed[name] = error.what();
    }
  }
  return result;
}

}  // namespace capstan::backup
