// Sends DUMP payloads to a cluster in batches of STRONG RESTORE commands, also through a failover. Each has a ONCE
// token, because a repetition could undo what a client has written or deleted meanwhile.
#pragma once

#include <optional>

#include "base/ids.h"
#include "tools/commands/common/failover_connection.h"
#include "tools/import/rdb_survey.h"

namespace capstan::tools {

class KeyRestorer {
 public:
  struct Key {
    std::string name;
    int64_t expire_at_ms = 0;  // 0: never
    std::string payload;
  };

  KeyRestorer(FailoverConnection& cluster, bool replaces);

  // Chooses the database of the next keys.
  void select(Database database);
  void add(Key key);
  void add_failure(std::string_view name, std::string_view error);
  // Returns when every key so far has its outcome. Throws if the cluster takes no writes.
  void flush();

  uint64_t restored() const { return restored_; }
  uint64_t kept() const { return kept_; }  // they exist in the cluster
  const Findings& failures() const { return failures_; }

 private:
  struct Request {
    Key key;
    std::string token;
  };

  void send_batch();
  std::string requests() const;

  FailoverConnection& cluster_;
  const bool replaces_;
  const uint64_t max_payload_bytes_;
  const int64_t once_ttl_ms_;
  const std::string token_prefix_;
  uint64_t tokens_ = 0;
  size_t node_ = 0;
  std::optional<ServerConnection> connection_;
  Database database_ = 0;
  std::vector<Request> batch_;
  size_t batch_bytes_ = 0;
  uint64_t restored_ = 0;
  uint64_t kept_ = 0;
  Findings failures_;
};

}  // namespace capstan::tools
