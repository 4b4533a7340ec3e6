// --force-new-cluster: removes all members but the named survivors. A shard that loses its majority continues from one
// replica, and its other replicas are deleted. So that replica must first have all their writes.
#pragma once

#include "cluster/net/peer_links.h"
#include "server/node/membership/survivor_report.h"

namespace capstan {

class MapAgent;

// Before the node serves; blocks. Fails if the flag is refused. A sole survivor also changes and stores `map`.
Result<> begin_forced_start(Node& node, cluster::ClusterMap& map);
// At a start without the flag.
void end_forced_starts(Node& node);

// With several survivors, the node runs as an ordinary member at first, so they exchange their maps and weak writes.
// It asks them for reports in rounds. Once all have answered, it pauses their weak commands. It changes the map when,
// in each shard, the replica with the newest Raft log holds the weak writes of all. Belongs to worker 0.
class ForcedFailover {
 public:
  // The references outlive the object.
  ForcedFailover(Node& node, cluster::PeerLinks& links, MapAgent& agent, SurvivorReporter& reporter);

  bool is_running() const { return is_running_; }
  void tick();

 private:
  void ask_survivors();
  // kNotFound: the reason to wait. Other errors are refusals.
  Result<> check_reports() const;
  Result<> end_round();
  void finish();

  Node& node_;
  cluster::PeerLinks& links_;
  MapAgent& agent_;
  SurvivorReporter& reporter_;
  const std::vector<std::string> survivors_;  // this node is the first
  bool is_running_ = true;
  cluster::Epoch pause_in_ = 0;
  int64_t asked_ms_ = 0;
  size_t open_calls_ = 0;
  std::map<std::string, SurvivorReport> reports_;  // of this round
  std::map<std::string, unsigned> failed_calls_;
  std::string logged_;  // the last reason to wait
};

}  // namespace capstan
