// Restores the keys that this replica has lost to damage (docs/reference/storage.md). A leader hands over first, and a
// follower copies these keys from the other replicas in turn. They may have lost the same keys, so attempts back off,
// and the replica serves its intact keys in between. Belongs to the shard's worker.
#pragma once

#include "base/random.h"
#include "server/replication/group_member.h"
#include "server/replication/loss_survey.h"

namespace capstan {

class SelfRepair {
 public:
  using Time = consensus::Time;

  SelfRepair(ShardId shard, GroupMember& member, const GroupMember::Services& services, RebuildDriver& rebuilds,
             uint64_t seed);

  // Called once per loop iteration.
  void drive(Time now);
  // Returns true if this replica has begun to transfer its leadership.
  bool hand_over(Time now);

  // Polls the survey of all other members. If one of them has not lost the keys, the repair from it starts at once.
  std::optional<LossSurvey::Obstacle> poll_survey(LossSurvey::Copies copies, Time now);
  LossSurvey& survey() { return survey_; }

 private:
  struct Backoff {
    Time next = 0;
    unsigned attempts = 0;
    std::string last_node;
    // The first node, and from then on each in turn, however the list is ordered.
    const std::string& choose(const std::vector<std::string>& nodes) const;
    void tried(const std::string& node, Time now, Random& random);
  };

  // The nodes of the other members, connected or not.
  std::vector<std::string> other_nodes() const;
  // The nodes of the other members that are connected. The first is the preferred one, or else the leader.
  std::vector<std::string> candidates(const std::vector<consensus::Member>& members) const;

  const ShardId shard_;
  GroupMember& member_;
  const GroupMember::Services& services_;
  RebuildDriver& rebuilds_;
  Random random_;
  Backoff hand_overs_;
  Backoff copies_;
  LossSurvey survey_;
  std::string preferred_;  // by the survey, it has some of the lost keys
  Time next_preference_ = 0;
};

}  // namespace capstan
