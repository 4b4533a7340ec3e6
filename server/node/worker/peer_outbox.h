// Collects one worker's messages to other nodes during a loop iteration, by node and lane. Belongs to the worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <memory>
#include <vector>

#include "cluster/net/link.h"
#include "cluster/net/message_codec.h"
#include "server/execution/executor_host.h"
#include "server/node/worker/peer_states.h"

namespace capstan {

// Of CAPSTAN TRANSFER, to the leader: transfer 1 <shard> <node>.
inline constexpr std::string_view kTransferMessage = "transfer";

class PeerOutbox final : public PeerTransport {
 public:
  using Lane = cluster::Link::Lane;

  explicit PeerOutbox(const PeerStates& peers) : peers_(peers) {}

  bool connected(unsigned node) const override { return peers_.connected(node); }
  bool is_dead(unsigned node) const override { return peers_.is_dead(node); }
  MessageBuffer& buffer_for(unsigned node) override { return buffer(node, Lane::kOrdered); }
  resp::OutputBuffer& to_peer_urgently(unsigned node) override { return buffer(node, Lane::kUrgent).messages(); }

  void send_raft(std::string_view to, ShardId shard, const consensus::Message& message);
  // Asks the leader to hand the shard over to the node `to`. Returns false if the leader is not connected.
  bool request_transfer(std::string_view leader, ShardId shard, std::string_view to);

  // Passes each node's messages to `send`, which may take them.
  void flush(absl::FunctionRef<void(unsigned node, cluster::Lanes&)> send);
  // Without the buffers that SharedBytes::total_bytes() counts.
  size_t memory_bytes() const;

 private:
  struct Destination {
    bool is_listed = false;
    std::array<MessageBuffer, 2> lanes;
  };

  MessageBuffer& buffer(unsigned node, Lane lane) {
    while (node >= by_node_.size()) by_node_.push_back(std::make_unique<Destination>());
    Destination& destination = *by_node_[node];
    if (!std::exchange(destination.is_listed, true)) used_.push_back(node);
    return destination.lanes[static_cast<size_t>(lane)];
  }

  const PeerStates& peers_;
  std::vector<std::unique_ptr<Destination>> by_node_;
  cluster::Lanes leaving_;
  std::vector<unsigned> used_;  // the nodes that may have messages
};

}  // namespace capstan
