// The ACL users in a backup (docs/reference/backup.md, "Users"). They include password hashes, so only encrypted
// backups have them.
#pragma once

#include <map>

#include "tools/backup/catalog.h"
#include "tools/connection/server_connection.h"

namespace capstan::backup {

// Runs a command, repeating it through failovers.
using JsonTransport = std::function<tools::Json(const std::vector<std::string>&)>;
// The rules as ACL LIST shows them, by name.
using UserRules = std::map<std::string, std::string>;

UserRules list_users(const JsonTransport& server);

// Stores the source's users beside the backup, if the store encrypts. Returns false if it does not, or if the source
// refuses to list them.
bool back_up_users(const JsonTransport& source, ObjectStore& store, const Backup& backup);
// Throws if the backup has none.
UserRules read_users(ObjectStore& store, const Backup& backup);

// The names of the backup's users, by what has become of them. Those that the target already has are in no list.
struct RestoredUsers {
  std::vector<std::string> created;
  std::vector<std::string> replaced;
  std::vector<std::string> kept;              // the target's user of that name differs, and stays
  std::map<std::string, std::string> failed;  // with the target's error
};

// Never deletes a user, and never changes `own_name`, as whom the tool is logged in.
RestoredUsers restore_users(const UserRules& users, const JsonTransport& target, const std::string& own_name,
                            bool replace);

}  // namespace capstan::backup
