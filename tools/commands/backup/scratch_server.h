// A private server for a temporary copy of a cluster's keys, in which no key is removed by expiry.
#pragma once

#include "tools/commands/backup/private_server.h"
#include "tools/commands/common/failover_connection.h"

namespace capstan::tools {

class ScratchServer {
 public:
  // It replaces `directory`, and removes it at its end. It chooses among siblings as the cluster does.
  ScratchServer(FailoverConnection& cluster, std::string directory);

  const PrivateServer& server() const { return server_; }

 private:
  struct Directory {
    explicit Directory(std::string its_path);
    Directory(const Directory&) = delete;
    ~Directory();

    const std::string path;
  };

  const Directory directory_;
  const PrivateServer server_;
};

}  // namespace capstan::tools
