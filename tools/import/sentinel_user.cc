#include "tools/import/sentinel_user.h"

#include <absl/strings/str_format.h>

#include <random>

#include "tools/connection/printable.h"

namespace capstan::tools {
namespace {

std::string new_sentinel_password() {
  std::random_device random;
  return absl::StrFormat("%08x%08x%08x%08x", random(), random(), random(), random());
}

}  // namespace

SentinelUser::SentinelUser(ConnectionOptions target) : target_(std::move(target)), password_(new_sentinel_password()) {
  ServerConnection(target_).call({"ACL", "SETUSER", kName, "on", ">" + password_, "resetkeys", "resetchannels",
                                  "&__sentinel__:hello", "-@all", "+ping", "+info", "+subscribe", "+publish",
                                  "+client|setname"});
}

SentinelUser::~SentinelUser() {
  if (is_kept_) return;
  try {
    ServerConnection target(target_);
    target.call({"ACL", "SETUSER", kName, "<" + password_});
    if (to_object(target.call({"ACL", "GETUSER", kName})).at("passwords").empty())
      target.call({"ACL", "DELUSER", kName});
  } catch (const std::exception& error) {
    print_warning(std::string("the target keeps the user ") + kName + ": " + error.what());
  }
}

}  // namespace capstan::tools
