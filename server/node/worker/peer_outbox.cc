#include "server/node/worker/peer_outbox.h"

#include "server/replication/peer_message.h"

namespace capstan {

void PeerOutbox::send_raft(std::string_view to, ShardId shard, const consensus::Message& message,
                           ProtocolVersion version) {
  // Heartbeats and votes must not wait behind entries, which may be large.
  const Lane lane = message.ordered || !message.entries.empty() ? Lane::kOrdered : Lane::kUrgent;
  const std::optional<unsigned> node = peers_.find(to);
  if (!node) return;
  MessageBuffer& out = buffer(*node, lane);
  if (!supports(version, Capability::kBatches) || !cluster::fits_batch(message))
    return cluster::encode_message(shard, message, out.messages());
  cluster::encode_batch_item(shard, message, out.add_item(cluster::kRaftBatchMessage, 0, [](Encoder&) {}));
}

bool PeerOutbox::request_transfer(std::string_view leader, ShardId shard, std::string_view to) {
  const std::optional<unsigned> node = peers_.find(leader);
  if (!node || !connected(*node)) return false;
  return send_fields(&to_peer(*node), kTransferMessage, "1", shard, to);
}

void PeerOutbox::flush(absl::FunctionRef<void(unsigned node, cluster::Lanes&)> send) {
  for (const unsigned node : used_) {
    std::swap(leaving_.urgent, buffer(node, Lane::kUrgent).messages());
    std::swap(leaving_.ordered, buffer(node, Lane::kOrdered).messages());
    by_node_[node]->is_listed = false;
    if (leaving_.size() > 0) send(node, leaving_);
    leaving_.clear();
  }
  used_.clear();
}

}  // namespace capstan
