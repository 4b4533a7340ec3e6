// A snapshot of a cluster that is taking writes: a backup, restored into a private server in which nothing changes.
// SYNC then gets from that server what it would have got from the cluster at the backup's time.
#pragma once

#include <optional>

#include "tools/backup/feed_client.h"
#include "tools/commands/backup/scratch_server.h"

namespace capstan::tools {

class FrozenCopy {
 public:
  // It replaces `directory`, and removes it at its end.
  FrozenCopy(const ConnectionOptions& source, const std::string& directory, const backup::ReadOptions& read,
             const backup::Progress& progress);

  const PrivateServer& server() const { return scratch_->server(); }

 private:
  std::optional<ScratchServer> scratch_;
};

}  // namespace capstan::tools
