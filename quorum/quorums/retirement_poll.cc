#include "quorum/quorums/retirement_poll.h"

namespace capstan {

bool RetirementPoll::may_retire(LogId log, int64_t now_ms) {
  constexpr int64_t kValidMs = 5000;
  std::erase_if(polls_, [now_ms](const std::pair<const LogId, Poll>& poll) {
    return now_ms - poll.second.started_ms > kValidMs;
  });
  const Poll& poll = polls_.try_emplace(log, Poll{next_id_++, now_ms}).first->second;
  for (NodeIndex node = nodes_.homes(); node < nodes_.size(); ++node) {
    if (nodes_.connected(node) && !poll.absent.contains(node)) ask_(node, poll.id, log);
  }
  return poll.absent.size() == nodes_.size() - nodes_.homes();
}

void RetirementPoll::receive_absent(NodeIndex from, uint64_t poll, LogId log) {
  const auto found = polls_.find(log);
  if (found != polls_.end() && found->second.id == poll && !nodes_.is_home(from)) found->second.absent.insert(from);
}

}  // namespace capstan
