// A live Redis or Valkey, read as a replica reads it: a snapshot, then the commands that follow.
#pragma once

#include <functional>
#include <optional>

#include "server/tools/resp_socket.h"
#include "server/tools/server_connection.h"

namespace capstan::tools {

class RedisSource {
 public:
  // Requests a full synchronization. The snapshot is next on socket().
  explicit RedisSource(ConnectionOptions options);

  RespSocket& socket() { return connection_->socket(); }
  // Keeps the source from timing out while its snapshot is loaded.
  void keep_alive();
  // Acknowledges all earlier commands, waits briefly for more, and passes them on. Resumes a broken link.
  void poll(const std::function<void(Words)>& apply);

  // Positions in the replication stream: what poll() has passed on, and what the source has written by now.
  int64_t offset() const { return offset_; }
  int64_t source_offset() const;

 private:
  std::string request_sync(const std::string& from_offset);
  void resume();

  const ConnectionOptions options_;
  std::optional<ServerConnection> connection_;
  std::string replication_id_ = "?";
  int64_t offset_ = 0;
  int64_t kept_alive_ms_ = 0;
};

}  // namespace capstan::tools
