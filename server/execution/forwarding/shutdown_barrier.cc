#include "server/execution/forwarding/shutdown_barrier.h"

#include <algorithm>

#include "server/replication/peer_message.h"

namespace capstan {

bool ShutdownBarrier::advance() {
  const bool is_first = !began_ms_;
  if (is_first) began_ms_ = host_.turn.monotonic_now_ms();
  bool leads = false;
  for (const auto& shard : shards_) {
    const ShardId id = shard->id();
    sync_ms_ = std::max(sync_ms_, shard->journal().last_sync_ns() / consensus::kMillisecond);
    if (shards_.leads(id)) {
      sync_ms_ = std::max(sync_ms_, shard->replica().raft().handover_sync_wait() / consensus::kMillisecond);
      led_.insert(id);
      leads = true;
    } else if (led_.erase(id) != 0) {
      ask_all_but({}, *shard);
    } else if (is_first && shard->serves(Level::kLocal)) {
      ask_all_but(shards_.coordinators(id), *shard);
    }
  }
  std::erase_if(asked_, [this](const auto& asked) { return !host_.peers.connected(asked.first); });
  return !leads && asked_.empty();
}

// The handover, the election and a transaction that waits for the next leader take several syncs each.
bool ShutdownBarrier::has_timed_out() const {
  constexpr int64_t kShortestMs = 1000;
  constexpr int64_t kLongestMs = 60'000;
  constexpr int64_t kSyncs = 12;
  return began_ms_ &&
         host_.turn.monotonic_now_ms() - *began_ms_ >= std::min(kShortestMs + kSyncs * sync_ms_, kLongestMs);
}

void ShutdownBarrier::ask_all_but(const std::vector<unsigned>& spared, const Shard& shard) {
  for (unsigned node = 0; node < host_.nodes().all.size(); ++node) {
    if (host_.nodes().all[node].name == host_.nodes().me || std::ranges::contains(spared, node)) continue;
    asked_.emplace(node, shard.id());
    send(node, shard.id(), "ask");
  }
}

void ShutdownBarrier::receive(unsigned node, ShardId shard, std::string_view kind) {
  if (kind == "clear") asked_.erase({node, shard});
  if (kind == "busy" && asked_.contains({node, shard})) send(node, shard, "ask");
  if (kind != "ask") return;
  forwarder_.on_peer_stopping(node);
  const bool is_busy = shards_.leader_elsewhere(shard) == node || forwarder_.has_call_at(node, shard);
  send(node, shard, is_busy ? "busy" : "clear");
}

void ShutdownBarrier::send(unsigned node, ShardId shard, std::string_view kind) const {
  send_fields(&host_.peers.to_peer(node), kBarrierMessage, "1", shard, kind);
}

}  // namespace capstan
