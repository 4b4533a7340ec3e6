#include "tools/import/client_logins.h"

#include <absl/strings/str_split.h>

#include <algorithm>
#include <set>

namespace capstan::tools {
namespace {

// Replicas, sentinels, monitoring and this tool do not move.
bool is_application(std::map<std::string, std::string>& client) {
  return client["flags"].find_first_of("SM") == std::string::npos && !client["name"].starts_with("sentinel-") &&
         client["cmd"] != "info" && client["cmd"] != "NULL";
}

std::set<std::string> users_of_applications(ServerConnection& redis) {
  const std::string own_id = redis.call({"CLIENT", "ID"}).dump();
  const std::string list = redis.call({"CLIENT", "LIST"});
  std::set<std::string> users;
  for (const auto line : absl::StrSplit(list, '\n', absl::SkipEmpty())) {
    std::map<std::string, std::string> client;
    for (const auto field : absl::StrSplit(line, ' ')) {
      client.insert(std::pair<std::string, std::string>(absl::StrSplit(field, absl::MaxSplits('=', 1))));
    }
    if (client["id"] != own_id && is_application(client)) users.insert(client["user"]);
  }
  return users;
}

// The arguments are replies of ACL GETUSER.
bool accepts_login(const Json& at_target, const Json& at_source) {
  const auto has_flag = [](const Json& user, const char* flag) {
    return std::ranges::contains(user.at("flags"), flag);
  };
  const auto is_known = [&](const Json& hash) { return std::ranges::contains(at_target.at("passwords"), hash); };
  if (!has_flag(at_source, "on")) return true;  // its connections have not logged in
  if (at_target.empty() || !has_flag(at_target, "on")) return false;
  return has_flag(at_target, "nopass") == has_flag(at_source, "nopass") &&
         std::ranges::all_of(at_source.at("passwords"), is_known);
}

}  // namespace

void require_same_logins(ServerConnection& redis, ServerConnection& target) {
  for (const std::string& user : users_of_applications(redis)) {
    const std::vector<std::string> request = {"ACL", "GETUSER", user};
    if (accepts_login(to_object(target.call(request)), to_object(redis.call(request)))) continue;
    throw std::runtime_error("clients of " + redis.socket().address() + " log in as " + user +
                             ", and the target has no such user with the same passwords. Use ACL SETUSER there");
  }
}

}  // namespace capstan::tools
