// Decides when another node counts as connected: its link is up, its directory and protocol version are accepted, and
// its incarnation is known. It also drives the bootstrap of a new cluster (cluster/membership/founding.h).
//
// Nodes are numbered by their position in cluster::Nodes. Belongs to worker 0, unless a method says otherwise.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "cluster/map/nodes.h"
#include "cluster/membership/founding.h"
#include "cluster/net/computations.h"
#include "cluster/net/links.h"
#include "cluster/net/loop_monitor.h"
#include "server/config/cluster_secret_files.h"
#include "server/node/membership/clock_guard.h"
#include "server/node/membership/gossip_service.h"
#include "server/node/membership/peer_gate.h"
#include "server/node/worker/peer_compatibility.h"
#include "server/node/worker/peer_states.h"

namespace capstan {

class FreezeDetector;
class Membership;
class Node;
class Worker;

class Peers {
 public:
  // Reads or makes the node's identity under `directory`, which holds the shards; found there: whether they were
  // founded, and as whom.
  static Result<std::unique_ptr<Peers>> open(Node& node, const cluster::Nodes& nodes, std::string directory);
  Peers(const Peers&) = delete;
  ~Peers();

  // Before the node serves: founds shards that a crash has kept from it, then connects.
  Result<> start();

  // --- any thread
  // Once per turn of each worker, after its journal was written.
  void follow_map(Worker& worker);
  // Once per turn of each worker, before its Raft groups are ticked.
  void note_iteration(Worker& worker);
  // Sends what the worker has for other nodes. It is lost if the node is not connected.
  void flush(Worker& worker);
  const PeerCompatibility& compatibility() const { return compatibility_; }

  // --- worker 0
  const cluster::Nodes& nodes() const { return nodes_; }
  Membership& membership() { return *membership_; }
  // Whole messages; lost if the node is not connected.
  void send(unsigned node, std::string_view messages, cluster::Link::Lane lane = cluster::Link::Lane::kOrdered);
  const cluster::PeerLinks& links() const { return *links_; }
  PeerGate& gate() { return gate_; }
  ClockGuard& clock_guard() { return clock_guard_; }
  void set_tls(std::shared_ptr<const cluster::TlsContext> tls) { links_->set_tls(std::move(tls)); }
  void set_secret_files(ClusterSecretFiles files) { secret_files_ = std::move(files); }
  // Reads those files again. Only links().nodes() has the new secrets; the settings keep those of the start.
  void reload_secrets();
  // Why the last reload has failed; empty if it has not.
  const std::string& secret_error() const { return secret_error_; }
  GossipService& gossip() { return gossip_; }
  // A few times per second.
  void refresh_compatibility();
  cluster::Founding::State state() const { return founding_.state(); }
  // This node votes in the groups of a worker's shards. If it is no founder, that makes it one of the cluster's.
  void admitted();

  // --- for peer_messages.h, on worker 0
  // Whether messages from the node's replicas must be ignored.
  bool is_fenced(unsigned node);
  // See PeerLinks::take_large_message().
  SharedBytes take_large_message() { return links_->take_large_message(); }
  // Resets the link. A new node also exits, because it would never become a member.
  void refuse_old_release(const std::string& name, ProtocolVersion supported);
  // Resets the link.
  void reject_message(unsigned node, const Error& error);
  Result<> take_founding(unsigned node, std::span<const std::string_view> words);
  Result<> take_map(unsigned node, std::span<const std::string_view> words);
  PeerCompatibility& compatibility() { return compatibility_; }

 private:
  Peers(Node& node, cluster::Nodes nodes, cluster::LinksOptions options, std::string directory,
        cluster::Identity identity, bool is_new);

  void on_up(unsigned node);
  void announce_to(const std::string& name);
  void take_version(unsigned node, std::span<const std::string_view> words);
  void accept_peer(unsigned node);
  void on_down(unsigned node);
  void on_message(unsigned node, std::span<const std::string_view> words);
  std::vector<std::string> answer_guest(const cluster::Guest& guest, std::span<const std::string_view> request);
  bool founds_with(unsigned node) const { return founds_ && node < configured_.all.size(); }
  void save_founding();
  void advance_founding();
  consensus::PeerId life_of(unsigned node) const;
  void tell_lives();

  Node& node_;
  PeerGate gate_{node_};
  ClockGuard clock_guard_{node_};
  std::unique_ptr<FreezeDetector> freezes_;
  const cluster::Nodes configured_;
  cluster::Nodes nodes_;  // as of the cluster map
  PeerStates& states_;
  bool is_new_;         // it has started empty, and has neither founded a cluster nor connected to a peer
  bool founds_ = true;  // false if it started with a stored map
  cluster::Founding founding_;
  cluster::Founding::State state_;  // as it was last acted on
  PeerCompatibility compatibility_;
  std::vector<bool> lets_peer_begin_;            // by node: on the next link, its version message precedes this node's
  std::vector<consensus::PeerId> lives_;         // as the workers were told
  std::vector<std::vector<uint64_t>> reported_;  // by worker and node: the synced position that was sent last
  unsigned admitted_workers_ = 0;
  cluster::LoopMonitor loops_;  // sampled by the keepalive thread of links_
  cluster::Computations computations_{loops_.long_ms()};
  const std::unique_ptr<cluster::PeerLinks> links_;
  GossipService gossip_{node_, *links_, links_->own_process()};
  const std::unique_ptr<Membership> membership_;
  ClusterSecretFiles secret_files_;
  std::string secret_error_;
  uint64_t lives_epoch_ = 0;  // of the map by which the workers were last told
  int64_t next_map_tick_ms_ = 0;
};

}  // namespace capstan
