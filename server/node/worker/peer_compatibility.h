// What this node and its peers must agree on: the protocol version (cluster/membership/version_negotiation.h), which is
// stored in the data directory, and the `resolve` policies, which are compared and reported:
//   policies 1 <digest>
// Every replica has to apply a write, so the nodes also tell each other how much memory one request may need:
//   request-limit 1 <bytes>
//
// Belongs to worker 0, except for the methods marked for any thread.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "cluster/map/cluster_map.h"
#include "cluster/membership/version_negotiation.h"
#include "server/config/settings.h"
#include "server/node/worker/peer_states.h"

namespace capstan {

inline constexpr std::string_view kPoliciesMessage = "policies";
inline constexpr std::string_view kRequestLimitMessage = "request-limit";

class PeerCompatibility {
 public:
  // Returns the active version that is stored in `directory`, or an error if it is newer than this server.
  static Result<ProtocolVersion> load_version(const std::string& directory);
  // The same, but first raises a version below kOldestProtocol.
  static Result<ProtocolVersion> upgrade_version(const std::string& directory);
  // The references outlive this object. `self` is this node's number, and `active` has the stored version.
  PeerCompatibility(const PeerStates& peers, unsigned self, std::string directory, ProtocolVersion supported,
                    ActiveProtocol& active, cluster::VersionNegotiation::Hold hold);

  // Any thread. The comma-separated names of the connected nodes whose policies differ from this node's.
  std::string nodes_with_other_policies() const;
  // Any thread.
  bool is_upgrade_held() const { return is_held_.load(std::memory_order_relaxed); }
  // Ends a hold, unless a member is old or not connected. The error is for a client. Call refresh() afterwards.
  Result<> finish_upgrade(const cluster::Nodes& nodes);

  // The messages to send first on a link, and again after refresh() returned true.
  std::string announcement() const;
  // After an error the link must be closed.
  Result<> receive_version(unsigned node, std::span<const std::string_view> words);
  Result<> receive_policies(unsigned node, std::span<const std::string_view> words);
  Result<> receive_request_limit(unsigned node, std::span<const std::string_view> words);
  // Among the other nodes that hold replicas; UINT64_MAX if none has stated one.
  uint64_t lowest_request_limit(const cluster::ClusterMap& map) const;
  void peer_lost(unsigned node);
  // Stores a newly agreed version and compares the policies. Returns true if announcement() has changed.
  bool refresh(const Settings& settings);

 private:
  const PeerStates& peers_;
  const unsigned self_;
  const std::string directory_;
  const ProtocolVersion supported_;
  cluster::VersionNegotiation negotiation_;
  ActiveProtocol& active_;
  std::atomic<bool> is_held_ = false;
  bool announced_hold_ = false;
  uint64_t own_policies_ = 0;
  uint64_t own_request_limit_ = UINT64_MAX;
  std::map<unsigned, uint64_t> request_limits_;         // by node
  std::vector<std::optional<uint64_t>> peer_policies_;  // by node
  std::vector<std::atomic<bool>> policies_differ_;      // by node
};

}  // namespace capstan
