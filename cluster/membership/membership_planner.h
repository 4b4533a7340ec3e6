// Decides how a leader changes its Raft group: which replicas to add, remove or promote, and when to try handing the
// leadership back to the preferred node. It only plans; the caller asks the group. No I/O.
#pragma once

#include <absl/functional/function_ref.h>

#include <string>
#include <vector>

#include "cluster/map/cluster_map.h"
#include "consensus/configuration.h"
#include "consensus/types.h"

namespace capstan::cluster {

class MembershipPlanner {
 public:
  struct Change {
    consensus::Configuration target;
    std::string replaced;  // the node that came back without its data, if that is the reason
  };

  // Returns a node's present disk, or kNoPeer if it is not known.
  using DiskOf = absl::FunctionRef<consensus::PeerId(std::string_view node)>;

  // The changes to try in order, until the group accepts one. They lead to the members that the map names. A replica
  // of an earlier disk is replaced by a learner, and no voter is demoted until all new ones vote.
  static std::vector<Change> plan(const consensus::Configuration& configuration, const ShardPlacement& shard,
                                  DiskOf disk_of);

  // Nobody is served during a hand-over, and the successor may refuse it, so attempts within a term back off.
  bool may_hand_over(consensus::Time now) const { return now >= next_hand_over_; }
  void hand_over_tried(consensus::Time now);
  void became_leader(consensus::Time now);

 private:
  consensus::Time next_hand_over_ = 0;
  unsigned attempts_ = 0;  // in this term
};

}  // namespace capstan::cluster
