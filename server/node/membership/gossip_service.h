// Runs the gossip protocol (cluster/membership/swim.h) over the peer links, and publishes the result in the
// MemberDirectory:
//
//   gossip 1 <SwimMessage>
//
// A node with an announced address may be unreachable at its listed one. So it also greets unconnected peers by guest
// calls (cluster/net/guest_call.h), in which the cluster's name follows as a fourth word. Belongs to worker 0.
#pragma once

#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/membership/swim.h"
#include "cluster/net/links.h"
#include "server/node/membership/member_directory.h"

namespace capstan {

class Node;
class Worker;

inline constexpr std::string_view kGossipMessage = "gossip";

class GossipService {
 public:
  // The members are the peers of `links`.
  GossipService(Node& node, cluster::PeerLinks& links, uint64_t seed);

  void tick();
  // Announces changed settings at once. Also call it when the protocol version has changed.
  void refresh();
  // Call when a peer has been accepted.
  void greet(const std::string& name);
  Result<> receive(const std::string& from, std::span<const std::string_view> words);
  // Returns no words if the request is not a valid gossip message of this cluster.
  std::vector<std::string> answer_guest(const cluster::Guest& guest, std::span<const std::string_view> request);

 private:
  bool accepted(std::string_view name) const;
  void follow_peers();
  void send(const std::string& to, const cluster::SwimMessage& message);
  std::vector<std::string> guest_greeting(const std::string& to);
  void call_unconnected_peer();
  void publish();
  void apply_changes(const cluster::Node& peer, const MemberView& before, const MemberView& now);

  Node& node_;
  cluster::PeerLinks& links_;
  cluster::Swim swim_;
  GossipTraffic traffic_;
  std::set<std::string> calling_;  // guest calls under way
  uint64_t guest_turn_ = 0;
};

// Gives a worker's Raft groups their round trips, lossy links and the nodes that lead last, and its quorums the failed
// nodes. Call it every tick.
void apply_member_state(Worker& worker);

// Returns nullopt if the node has announced no other address for its peers.
std::optional<cluster::Endpoint> announced_endpoint(const cluster::Node& listed, const Announcement& announced);

}  // namespace capstan
