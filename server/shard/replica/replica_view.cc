#include "server/shard/replica/replica_view.h"

namespace capstan {

std::optional<std::vector<std::string>> ReplicaView::applied_voters() const {
  if (!exists() || raft().configuration().joint() || raft().log().configuration_index() > applied_index())
    return std::nullopt;
  std::vector<std::string> nodes;
  for (const consensus::Member& voter : raft().configuration().voters()) nodes.push_back(voter.node);
  return nodes;
}

uint64_t ReplicaView::log_memory_bytes() const {
  if (!exists()) return 0;
  uint64_t bytes = raft().log().bytes() - raft().log().shared_bytes();
  for (const auto& [id, log] : member_->writers().logs().logs()) bytes += log.memory_bytes() - log.shared_bytes();
  return bytes;
}

}  // namespace capstan
