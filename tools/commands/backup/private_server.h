// A single node that capstan-admin runs for its own use. It listens only on a Unix socket in its directory, and ends
// with this object or this process.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "tools/connection/resp_socket.h"

namespace capstan::tools {

class PrivateServer {
 public:
  // The capstan-server that lies beside this program. Throws if there is none.
  static std::string find_program();

  // Returns when the server takes connections. Only this user may have access to the directory.
  PrivateServer(const std::string& directory, const std::vector<std::string>& flags);
  PrivateServer(const PrivateServer&) = delete;
  ~PrivateServer() { stop(); }

  const ConnectionOptions& options() const { return options_; }
  // The last line of its log that contains the text, or nothing.
  std::string logged(std::string_view text) const;

 private:
  void start(std::vector<std::string> arguments);
  void await_start();
  void stop();

  const std::string log_path_;
  int directory_ = -1;
  pid_t process_ = -1;
  ConnectionOptions options_;
};

}  // namespace capstan::tools
