// Collects one worker's messages to other nodes during a loop iteration, by node and lane. Belongs to the worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <deque>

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
  MessageBuffer& buffer_for(unsigned node) override { return buffer(node, Lane::kOrdered); }

  void send_raft(std::string_view to, ShardId shard, const consensus::Message& message,
                 ProtocolVersion version = kOldestProtocol);
  // Asks the leader to hand the shard over to the node `to`. Returns false if the leader is not connected.
  bool request_transfer(std::string_view leader, ShardId shard, std::string_view to);

  // Passes every buffer that has messages to `send`, which may take its contents, and then empties it.
  void flush(absl::FunctionRef<void(unsigned node, Lane, resp::OutputBuffer&)> send);

 private:
  MessageBuffer& buffer(unsigned node, Lane lane) {
    auto& by_node = buffers_[static_cast<size_t>(lane)];
    if (node >= by_node.size()) by_node.resize(node + 1);
    return by_node[node];
  }

  const PeerStates& peers_;
  std::array<std::deque<MessageBuffer>, 2> buffers_;  // by lane, by node
};

}  // namespace capstan
