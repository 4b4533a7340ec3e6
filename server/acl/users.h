// A set of users, and its text: the format of Redis' ACL files, which also serves for storing them.
#pragma once

#include "server/acl/user.h"

namespace capstan::acl {

// By name. The default user is absent unless somebody has defined it.
using Users = std::map<std::string, UserSnapshot, std::less<>>;

// Errors quote no password.
Result<UserSnapshot> parse_user(std::string_view name, Words rules, bool all_channels);
// The error lists the wrong lines of `source`. A `known` user whose line is unchanged is shared, not parsed again.
Result<Users> parse_users(std::string_view text, const std::string& source, bool all_channels, const Users& known = {});
std::string describe_users(const Users& users);

// The names that only one of the sets has, or that have other rules in each.
std::vector<std::string> differing_users(const Users& a, const Users& b);
// Makes the named users of `to` equal to those of `from`, and deletes those that `from` lacks.
void copy_users(std::span<const std::string> names, const Users& from, Users& to);

// The user who asks for a change, as the client's node knew it.
struct Author {
  Author(const Users& users, std::string_view user_name);
  bool operator==(const Author&) const = default;

  std::string name;
  std::string definition;  // empty if the user is built in
};

// The default user as clients meet it: `requirepass` is its password if its definition says nopass.
User effective_default_user(const Users& users, std::string_view requirepass);

}  // namespace capstan::acl
