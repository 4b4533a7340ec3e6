#include "server/shard/replica/replica_view.h"

namespace capstan {

std::optional<std::vector<std::string>> ReplicaView::applied_voters() const {
  if (!exists() || raft().configuration().joint() || raft().log().configuration_index() > applied_index())
    return std::nullopt;
  std::vector<std::string> nodes;
  for (const consensus::Member& voter : raft().configuration().voters()) nodes.push_back(voter.node);
  return nodes;
}

}  // namespace capstan
