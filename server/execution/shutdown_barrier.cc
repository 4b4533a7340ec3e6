#include "server/execution/shutdown_barrier.h"

#include <algorithm>

#include "server/replication/peer_message.h"

namespace capstan {

bool ShutdownBarrier::advance() {
  bool leads = false;
  for (const auto& shard : shards_) {
    const ShardId id = shard->id();
    if (shards_.leads(id)) {
      led_.insert(id);
      leads = true;
    } else if (led_.erase(id) != 0) {
      ask_all_but({}, *shard);
    } else if (!has_begun_ && shard->serves(Level::kLocal)) {
      ask_all_but(shards_.coordinators(id), *shard);
    }
  }
  has_begun_ = true;
  std::erase_if(asked_, [this](const auto& asked) { return !host_.peers.connected(asked.first); });
  return !leads && asked_.empty();
}

void ShutdownBarrier::ask_all_but(const std::vector<unsigned>& spared, const Shard& shard) {
  if (!supports(shard.protocol_version(), Capability::kShutdownBarrier)) return;
  for (unsigned node = 0; node < host_.nodes().all.size(); ++node) {
    if (host_.nodes().all[node].name == host_.nodes().me || std::ranges::count(spared, node) != 0) continue;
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
