// A live Redis or Valkey, read as a replica reads it: a snapshot, then the commands that follow. Questions and copies
// of single keys use a second connection.
#pragma once

#include <functional>
#include <optional>

#include "tools/connection/resp_socket.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools {

struct KeyName {
  uint64_t database = 0;
  std::string name;
  auto operator<=>(const KeyName&) const = default;
};

// A key as it was at one position of the replication stream.
struct KeyCopy {
  KeyName key;
  int64_t offset = 0;
  std::optional<std::string> payload;  // of DUMP; nullopt: the key did not exist
  std::optional<int64_t> expire_at_ms;
};

struct SourceStatus {
  int64_t offset = 0;  // the end of its replication stream
  bool is_replica = false;
  bool link_is_down = false;       // to its primary
  bool has_lost_replicas = false;  // since an earlier status
};

// Throws if the server is a sentinel.
void require_data_server(const ConnectionOptions& source);
// Returns nullopt if the user may not find out.
std::optional<bool> is_monitored_by_sentinel(ServerConnection& source);
// Sentinel remembers every replica that it has seen, and the import is one. Prints the remedy if that may apply.
void warn_of_sentinel(ServerConnection& source);

class RedisSource {
 public:
  // Requests a full synchronization. The snapshot is next on socket().
  explicit RedisSource(ConnectionOptions options);

  RespSocket& socket() { return link_.value().socket(); }
  const std::string& replication_id() const { return replication_id_; }
  // Keeps the source from timing out while its snapshot is loaded. A failure is left for poll() to report.
  void keep_alive();
  // Acknowledges the stream up to `applied`, waits briefly for commands, and passes them on. Resumes a broken link,
  // after it has passed on all that arrived.
  void poll(int64_t applied, const std::function<void(Words)>& apply);

  // The position in the replication stream up to which poll() has passed commands on.
  int64_t offset() const { return offset_; }
  bool is_broken() const { return broken_; }
  SourceStatus status();

  Json call(const std::vector<std::string>& command);
  // Fails if the source has restarted, since it could have lost the keys.
  std::vector<KeyCopy> copy(std::span<const KeyName> keys);
  // Whether the source has the commands for copy(), and the user may run them.
  bool may_copy();

 private:
  std::string request_sync(const std::string& from_offset);
  void resume();
  void receive(int64_t applied);
  // Repeats the request once on a new connection, because the source may have closed an idle one.
  void ask(const std::function<void(ServerConnection&)>& request);
  KeyCopy read_copy(RespSocket& socket, const KeyName& key) const;

  const ConnectionOptions options_;
  std::optional<ServerConnection> link_;
  std::optional<ServerConnection> client_;
  std::string replication_id_ = "?";
  int64_t offset_ = 0;
  size_t most_replicas_ = 0;
  int64_t kept_alive_ms_ = 0;
  int64_t heard_ms_ = 0;  // 0: the stream has not begun
  bool broken_ = false;
  std::optional<bool> has_expiretime_;  // Redis 7 and later
};

}  // namespace capstan::tools
