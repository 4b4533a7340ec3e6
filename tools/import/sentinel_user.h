// The target's user for the source's sentinels. It may watch the nodes, but not reconfigure them: a sentinel follows
// each REPLICAOF with CONFIG REWRITE and CLIENT KILL, and that would close the connections of all nodes.
#pragma once

#include "tools/connection/server_connection.h"

namespace capstan::tools {

class SentinelUser {
 public:
  static constexpr const char* kName = "old-sentinels";

  // Creates the user, or adds a password to it, because the sentinels of an earlier import may use another.
  explicit SentinelUser(ConnectionOptions target);
  // Undoes that, unless keep() was called.
  ~SentinelUser();
  SentinelUser(const SentinelUser&) = delete;

  // Returns the command that makes a sentinel log in as this user.
  std::vector<std::string> login_command(const std::string& master_name) const {
    return {"SENTINEL", "SET", master_name, "auth-user", kName, "auth-pass", password_};
  }
  void keep() { is_kept_ = true; }

 private:
  const ConnectionOptions target_;
  const std::string password_;
  bool is_kept_ = false;
};

}  // namespace capstan::tools
