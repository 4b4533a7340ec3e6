#include "server/node/worker/peer_outbox.h"

#include "server/replication/peer_message.h"

namespace capstan {

void PeerOutbox::send_raft(std::string_view to, ShardId shard, const consensus::Message& message) {
  // Heartbeats and votes must not wait behind entries, which may be large.
  const Lane lane = message.ordered || !message.entries.empty() ? Lane::kOrdered : Lane::kUrgent;
  const std::optional<unsigned> node = peers_.find(to);
  if (!node) return;
  MessageBuffer& out = buffer(*node, lane);
  if (!cluster::fits_batch(message)) return cluster::encode_message(shard, message, out.outgoing());
  cluster::encode_batch_item(shard, message, out.add_item(cluster::kRaftBatchMessage, 0, [](Encoder&) {}));
}

bool PeerOutbox::request_transfer(std::string_view leader, ShardId shard, std::string_view to) {
  const std::optional<unsigned> node = peers_.find(leader);
  if (!node || !connected(*node)) return false;
  return send_fields(&to_peer(*node), kTransferMessage, "1", shard, to);
}

size_t PeerOutbox::memory_bytes() const {
  size_t bytes = leaving_.memory_bytes();
  for (const auto& destination : by_node_) {
    for (const MessageBuffer& lane : destination->lanes) bytes += lane.memory_bytes();
  }
  return bytes;
}

void PeerOutbox::flush(absl::FunctionRef<void(unsigned node, cluster::Lanes&)> send) {
  for (const unsigned node : used_) {
    cluster::move_bytes(buffer(node, Lane::kUrgent).messages(), leaving_.urgent);
    leaving_.ordered.take_all(buffer(node, Lane::kOrdered).outgoing());
    by_node_[node]->is_listed = false;
    if (leaving_.size() > 0) send(node, leaving_);
    leaving_.clear();
  }
  used_.clear();
}

}  // namespace capstan
