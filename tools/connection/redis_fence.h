// Makes a Redis refuse the writes of all clients, by asking for more replicas than it can have. Unlike CLIENT PAUSE,
// this answers an error and never ends by itself. The setting encodes its earlier value, so any process can lift it.
// On a replica, it takes effect with a promotion.
//
// The fence is never saved. CONFIG REWRITE would also copy the command line, included files and temporary settings into
// the configuration file, and Redis does not start with a module or a user that is defined twice.
#pragma once

#include <optional>

#include "tools/connection/server_connection.h"

namespace capstan::tools {

class RedisFence {
 public:
  // Throws if raise() would fail. It changes nothing.
  static void check(ServerConnection& server);
  // Throws unless the fence stops scripts too. It changes nothing.
  static void check_scripts(ServerConnection& server);
  // It can be repeated. Writers that wait in CLIENT PAUSE get their error too, if the user may end the pause.
  static RedisFence raise(ServerConnection& server);
  // Returns nullopt if the server has no fence, or the user may not read its configuration.
  static std::optional<RedisFence> find(ServerConnection& server);

  // These commands let the ones between them write. Send all of them in one MULTI.
  std::vector<std::string> open_command() const;
  std::vector<std::string> close_command() const;
  // For a write that Redis refuses to queue behind a fence. The three commands go in one packet, and Redis serves no
  // other client between them unless the write is longer than its read buffer.
  Json call_through(ServerConnection& server, const std::vector<std::string>& command) const;

  void lift(ServerConnection& server) const;
  // Returns whether the server had a fence.
  static bool lift_if_found(const ConnectionOptions& options);
  // For the operator.
  std::string lift_advice() const;
  // The fence as a line of a configuration file.
  std::string directive() const;

 private:
  explicit RedisFence(int64_t earlier_minimum) : earlier_minimum_(earlier_minimum) {}

  int64_t earlier_minimum_;
};

}  // namespace capstan::tools
