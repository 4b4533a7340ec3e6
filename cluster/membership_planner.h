// Decides how a leader changes its Raft group: which replicas to replace or promote, and when to try handing the
// leadership back to the preferred node. It only plans; the caller asks the group. No I/O.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "consensus/configuration.h"
#include "consensus/types.h"

namespace capstan::cluster {

class MembershipPlanner {
 public:
  struct Change {
    consensus::Configuration target;
    std::string replaced;  // the node that came back without its data; empty if a learner is promoted
  };

  // The changes to try in order, until the group accepts one. lives: the present disk of each of `nodes`, or kNoPeer if
  // it is not known. A replica of an earlier disk is replaced by a learner, and learners become voters.
  static std::vector<Change> plan(const consensus::Configuration& configuration, std::span<const std::string> nodes,
                                  std::span<const consensus::PeerId> lives);

  // Nobody is served during a hand-over, and the successor may refuse it, so attempts within a term back off.
  bool may_hand_over(consensus::Time now) const { return now >= next_hand_over_; }
  void hand_over_tried(consensus::Time now);
  void became_leader(consensus::Time now);

 private:
  consensus::Time next_hand_over_ = 0;
  unsigned attempts_ = 0;  // in this term
};

}  // namespace capstan::cluster
