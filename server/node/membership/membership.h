// Puts each cluster map into effect in this process: its file, the node list and the cluster-wide settings, the links,
// and the workers' shards. It also answers nodes that join (map_startup.h). Belongs to worker 0.
#pragma once

#include <set>

#include "cluster/net/links.h"
#include "server/config/settings.h"
#include "server/node/membership/forced_failover.h"
#include "server/node/membership/map_agent.h"

namespace capstan {

class Node;

class Membership {
 public:
  // It keeps `nodes` up to date. The references outlive the object.
  Membership(Node& node, cluster::Nodes& nodes, cluster::PeerLinks& links, consensus::PeerId disk);

  // Before the workers run. A map after the first is already stored.
  Result<> start(std::optional<cluster::ClusterMap> map);
  MapAgent& agent() { return agent_; }
  // The map has changed since the bootstrap, and has replaced the configured node list.
  bool has_stored_map() const { return agent_.map() && agent_.map()->epoch > cluster::kFirstEpoch; }
  bool is_forcing() const { return failover_ && failover_->is_running(); }

  void set_progress(unsigned worker, cluster::NodeProgress progress);
  // Returns no words if the request is malformed.
  std::vector<std::string> answer_guest(const cluster::Guest& guest, std::span<const std::string_view> request);
  // Every few milliseconds.
  void tick();

 private:
  bool adopt(const cluster::MapSnapshot& map);
  void update_links();
  SettingsSnapshot settings_with(const cluster::ClusterMap& map) const;
  std::vector<std::string> admit(const cluster::Guest& guest, std::string_view line);
  std::vector<cluster::Node> map_sources() const;
  void ask_for_newer_map();
  void update_own_entry();

  Node& node_;
  cluster::Nodes& nodes_;
  cluster::PeerLinks& links_;
  const consensus::PeerId disk_;
  const cluster::Nodes configured_;
  MapAgent agent_;
  SurvivorReporter reporter_{node_, disk_};
  std::optional<ForcedFailover> failover_;
  bool started_ = false;
  bool removed_ = false;
  cluster::Epoch warned_epoch_ = 0;
  std::vector<cluster::NodeProgress> progress_;      // by worker
  std::map<std::string, int64_t> disconnect_at_ms_;  // of removed nodes
  std::set<std::string> changing_;                   // nodes whose entry this one has asked to add or update
  int64_t next_check_ms_ = 0;
  size_t asked_peer_ = 0;
  std::optional<cluster::Node> newer_guest_;  // the last unknown caller whose map is newer than this node's
};

}  // namespace capstan
