#include "tools/commands/backup/user_restore.h"

#include <absl/strings/str_join.h>

namespace capstan::tools {
namespace {

constexpr char kRetryUsers[] = "To restore only the users, run the command again with --users --no-data";

std::string users_line(const std::string& heading, const std::vector<std::string>& names) {
  return names.empty() ? "" : "  " + heading + ": " + printable(absl::StrJoin(names, ", ")) + "\n";
}

}  // namespace

void UserOptions::define(CLI::App& command) {
  CLI::Option* const users = command.add_flag("--users", restore, "Create the backup's users that the target lacks");
  command.add_flag("--replace-users", replace, "Also overwrite the target's users of the same names, except your own")
      ->needs(users);
  command.add_flag("--no-data", without_data, "Restore only the users")
      ->needs(users)
      ->excludes("--replace", kAllowEvictionFlag);
}

backup::JsonTransport json_transport(FeedEndpoint& endpoint) {
  return [&endpoint](const std::vector<std::string>& command) { return endpoint.connection.call_for_json(command); };
}

UserRestore::UserRestore(backup::ObjectStore& store, const backup::Backup& backup, FeedEndpoint& target, bool replace)
    : target_(json_transport(target)),
      users_(backup::read_users(store, backup)),
      id_(backup.id),
      own_name_(target_({"ACL", "WHOAMI"}).get<std::string>()),
      replace_(replace) {
  backup::list_users(target_);
}

void UserRestore::run(Report& report) const {
  backup::RestoredUsers result;
  try {
    result = backup::restore_users(users_, target_, own_name_, replace_);
  } catch (const std::runtime_error& error) {
    throw std::runtime_error(std::string("not all users are restored: ") + error.what() + ". " + kRetryUsers);
  }
  report.fields["users"] = {
      {"created", result.created}, {"replaced", result.replaced}, {"kept", result.kept}, {"failed", result.failed}};
  report.text += "Users in backup " + id_ + ": " + std::to_string(users_.size()) + "\n" +
                 users_line("Created", result.created) + users_line("Replaced", result.replaced);
  if (std::erase(result.kept, own_name_) > 0)
    report.text += users_line("Differs, and is kept because you are logged in as it", {own_name_});
  report.text += users_line("Differ, and are kept without --replace-users", result.kept);
  for (const auto& [name, error] : result.failed) report.text += users_line("Failed", {name + " (" + error + ")"});
  if (result.failed.empty()) return;
  report.ok = false;
  report.text += std::string(kRetryUsers) + ".\n";
}

}  // namespace capstan::tools
