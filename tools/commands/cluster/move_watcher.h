// Follows the moves that a command has started, through whichever node answers.
#pragma once

#include <deque>
#include <functional>
#include <set>

#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

// These take an entry of CAPSTAN MOVES. A transfer is a split or merge, and comes last.
inline bool is_transfer(const Json& move) { return move.contains("kind"); }
double copied_share(const Json& move);

class MoveWatcher {
 public:
  using Finished = std::function<bool(ServerConnection& server, const Json& moves)>;

  // Notes the addresses of all nodes, because `server` may leave or fail.
  MoveWatcher(const GlobalOptions& options, ServerConnection& server);

  bool is_cluster() const { return nodes_.size() > 1; }
  // The one that has answered last.
  const ConnectionOptions& node() const { return nodes_.front(); }
  ProgressBar& bar() { return bar_; }

  // Passes the reply of CAPSTAN MOVES to `finished` until that is true. Throws if no node answers.
  void poll(const Finished& finished);
  // The same for the moves of replicas alone, and it shows their progress.
  void wait(const Finished& finished);

 private:
  void show(const Json& moves);

  std::deque<ConnectionOptions> nodes_;  // the first is in use
  std::set<int64_t> shards_;             // that were seen moving
  ProgressBar bar_;
};

}  // namespace capstan::tools
