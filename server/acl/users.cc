#include "server/acl/users.h"

#include "server/table/command_info.h"

namespace capstan::acl {
namespace {

Result<> add_user_line(Users& users, Words words, bool all_channels) {
  if (words.size() < 2 || words[0] != "user") return Error{ErrorCode::kInvalid, "expected 'user' and a name"};
  const Result<UserSnapshot> user = parse_user(words[1], words.subspan(2), all_channels);
  if (!user) return user.error();
  if (users.emplace(words[1], *user).second) return {};
  return Error{ErrorCode::kInvalid, "Duplicate user '" + std::string(words[1]) + "' found"};
}

// Of a line as User::describe() writes it.
std::string_view name_in(std::string_view line) {
  line.remove_prefix(line.find(' ') + 1);
  return line.substr(0, line.find(' '));
}

}  // namespace

Result<UserSnapshot> parse_user(std::string_view name, Words rules, bool all_channels) {
  auto user = std::make_shared<User>(name, all_channels);
  if (const Result<> applied = user->apply(rules, all_channels, true); !applied) return applied.error();
  return UserSnapshot(std::move(user));
}

Result<Users> parse_users(std::string_view text, const std::string& source, bool all_channels, const Users& known) {
  constexpr size_t kMaxErrorBytes = 8192;
  Users users;
  std::string errors;
  size_t number = 0;
  for (const std::string_view line : split_at(text, "\n")) {
    ++number;
    const auto unchanged = known.find(name_in(line));
    if (unchanged != known.end() && unchanged->second->describe() == line && users.insert(*unchanged).second) continue;
    const std::vector<std::string_view> words = split_rules(line);
    if (words.empty() || words[0].starts_with('#')) continue;
    const Result<> added = add_user_line(users, words, all_channels);
    if (added) continue;
    errors.append(errors.empty() ? "" : "; ")
        .append(source + ':' + std::to_string(number) + ": " + added.error().message);
    if (errors.size() > kMaxErrorBytes) break;
  }
  if (!errors.empty()) return Error{ErrorCode::kInvalid, errors};
  return users;
}

std::string describe_users(const Users& users) {
  std::string text;
  for (const auto& [name, user] : users) text.append(user->describe()).append("\n");
  return text;
}

std::vector<std::string> differing_users(const Users& a, const Users& b) {
  std::vector<std::string> names;
  for (const auto& [name, user] : a) {
    const auto other = b.find(name);
    if (other == b.end() || other->second->describe() != user->describe()) names.push_back(name);
  }
  for (const auto& [name, user] : b) {
    if (!a.contains(name)) names.push_back(name);
  }
  return names;
}

void copy_users(std::span<const std::string> names, const Users& from, Users& to) {
  for (const std::string& name : names) {
    to.erase(name);
    if (const auto found = from.find(name); found != from.end()) to.insert(*found);
  }
}

Author::Author(const Users& users, std::string_view user_name) : name(user_name) {
  if (const auto found = users.find(name); found != users.end()) definition = found->second->describe();
}

User effective_default_user(const Users& users, std::string_view requirepass) {
  const auto defined = users.find(kDefaultUser);
  User user = defined != users.end() ? *defined->second : User::superuser(kDefaultUser);
  if (user.nopass()) user.set_password(requirepass);
  return user;
}

}  // namespace capstan::acl
