// The options and the output of `restore --users`. tools/backup/users.h does the work.
#pragma once

#include "tools/backup/users.h"
#include "tools/commands/common/feed_endpoint.h"

namespace capstan::tools {

struct UserOptions {
  bool restore = false;
  bool replace = false;
  bool without_data = false;

  // Precondition: the command has the options that --no-data excludes.
  void define(CLI::App& command);
};

backup::JsonTransport json_transport(FeedEndpoint& endpoint);

class UserRestore {
 public:
  // Changes nothing. Throws if the backup has no users, or the target does not show its own.
  UserRestore(backup::ObjectStore& store, const backup::Backup& backup, FeedEndpoint& target, bool replace);
  // Restores the users, and adds the outcome to the report.
  void run(Report& report) const;

 private:
  backup::JsonTransport target_;
  backup::UserRules users_;
  std::string id_;
  std::string own_name_;
  bool replace_;
};

}  // namespace capstan::tools
