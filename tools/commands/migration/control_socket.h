// The Unix socket by which --cut-over and --abort reach an import or export that runs on the same machine. Like a
// signal, it serves only the tool's own user and root, and needs no permission on any server. Its name is abstract, so
// it disappears with the process.
#pragma once

#include <utility>

#include "tools/connection/server_connection.h"

namespace capstan::tools {

struct ToolName {
  std::string kind;  // "import" or "export"
  ConnectionOptions cluster;
  std::string peer;  // the other side. For find(), empty means any.
};

class ControlSocket {
 public:
  static ControlSocket listen(const ToolName& tool);
  // Connects to the matching tools. They may use another node of the cluster.
  static std::vector<ControlSocket> find(const ToolName& tool);

  ControlSocket(ControlSocket&& other) noexcept : descriptor_(std::exchange(other.descriptor_, -1)) {}
  ~ControlSocket();

  // Returns nullopt if no permitted user has connected in that time.
  std::optional<ControlSocket> accept(int timeout_ms) const;
  // The message is lost if the other side has gone.
  void send(const Json& message) const;
  // Returns null if the other side has gone, or after the timeout. -1 waits without a limit.
  Json receive(int timeout_ms) const;

 private:
  explicit ControlSocket(int descriptor) : descriptor_(descriptor) {}

  bool await_input(int timeout_ms) const;
  uid_t peer_user() const;

  int descriptor_;
};

}  // namespace capstan::tools
