#include "server/execution/timeouts.h"

#include "server/execution/forwarding.h"

namespace capstan {

bool Timeouts::has_computed(std::string_view node, int64_t since_ms) const {
  const auto is_node = [node](std::string_view name) { return name == node; };
  return computations_ != nullptr && !computations_->since(since_ms, is_node).empty();
}

// The replicas need about as long to apply a large write as the leader took to compute it.
int64_t Timeouts::left_ms(const RequestDeadline& deadline, ShardId shard, Level level, bool may_span) const {
  constexpr int64_t kLongestExtensionMs = 60'000;
  const auto is_awaited = [&](std::string_view node) {
    const cluster::ShardPlacement* const placement = shards_.placement_of(shard);
    if (placement == nullptr || (level == Level::kStrong && !host_.sink.has_leader(shard))) return false;
    return may_span || node == host_.nodes().me || placement->find(node) != nullptr;
  };
  int64_t more_ms = 0;
  if (computations_ != nullptr && !deadline.is_short()) {
    for (const auto& [start_ms, end_ms] : computations_->since(deadline.since_ms(), is_awaited)) {
      const int64_t overrun_ms = std::max<int64_t>(end_ms - deadline.end_ms(), 0);
      more_ms = std::max(more_ms, overrun_ms + std::min(end_ms - start_ms, deadline.timeout_ms()));
    }
  }
  return deadline.end_ms() + std::min(more_ms, kLongestExtensionMs) - host_.turn.monotonic_now_ms();
}

std::string Timeouts::too_late_error() const {
  const bool has_leaders = std::ranges::all_of(host_.turn.router().table().ranges(),
                                               [this](const auto& each) { return host_.sink.has_leader(each.shard); });
  return std::string(has_leaders ? "TRYAGAIN" : "CLUSTERDOWN") +
         " the command timed out behind earlier ones, and did not start";
}

// A timeout restarts in steps, because each restart costs a forwarded task a message.
int64_t Timeouts::restart_step_ms(const Task& task, int64_t at_ms) {
  const int64_t step_ms = at_ms - task.deadline.since_ms();
  return step_ms >= std::min<int64_t>(task.deadline.timeout_ms() / 5, 500) ? step_ms : 0;
}

void Timeouts::postpone(Task& task, int64_t more_ms) {
  if (more_ms <= 0) return;
  const auto move = [this](Task& each, int64_t by_ms) {
    if (each.remote && by_ms > 0) {
      // The caller of a task that has blocked may have no deadline that it could move.
      if (each.has_blocked() || !supports(host_.turn.protocol_version(), Capability::kTransactions)) return;
      encode_running(each, by_ms, host_.peers.to_peer(each.remote->node));
    }
    each.deadline.postpone(by_ms);
  };
  move(task, more_ms);
  const int64_t at_ms = std::min(task.deadline.since_ms(), host_.turn.monotonic_now_ms());
  queues_.for_each(ClientShard(task), [&](Task& each) { move(each, restart_step_ms(each, at_ms)); });
}

}  // namespace capstan
