// Follows the replica moves that a command has started, through whichever node answers.
#pragma once

#include <deque>
#include <functional>
#include <set>

#include "server/tools/subcommand.h"

namespace capstan::tools {

class MoveWatcher {
 public:
  using Finished = std::function<bool(ServerConnection& server, const Json& moves)>;

  // Notes the addresses of all nodes, because `server` may leave or fail.
  MoveWatcher(const GlobalOptions& options, ServerConnection& server);

  // Shows the progress until `finished` is true. Throws if no node answers.
  void wait(const Finished& finished);

 private:
  void show(const Json& moves);

  std::deque<ConnectionOptions> nodes_;  // the first is in use
  std::set<int64_t> shards_;             // that were seen moving
  ProgressBar bar_;
};

}  // namespace capstan::tools
