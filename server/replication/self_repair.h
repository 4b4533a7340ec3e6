// Restores the keys that this replica has lost to damage (docs/storage.md). A leader hands over first, and a follower
// copies these keys from the other replicas in turn. They may have lost the same keys, so attempts back off,
// and the replica serves its intact keys in between. Belongs to the shard's worker.
#pragma once

#include "base/random.h"
#include "server/replication/group_member.h"

namespace capstan {

class SelfRepair {
 public:
  using Time = consensus::Time;

  SelfRepair(ShardId shard, GroupMember& member, const GroupMember::Services& services, RebuildDriver& rebuilds,
             uint64_t seed)
      : shard_(shard), member_(member), services_(services), rebuilds_(rebuilds), random_(seed) {}

  // Called once per loop iteration.
  void drive(Time now);
  // Returns true if this replica has begun to transfer its leadership.
  bool hand_over(Time now);

 private:
  struct Backoff {
    Time next = 0;
    unsigned attempts = 0;
    std::string last_node;
    // The first node, and from then on each in turn, however the list is ordered.
    const std::string& choose(const std::vector<std::string>& nodes) const;
    void tried(const std::string& node, Time now, Random& random);
  };

  // The nodes of the other members that are connected, the leader first.
  std::vector<std::string> candidates(const std::vector<consensus::Member>& members) const;

  const ShardId shard_;
  GroupMember& member_;
  const GroupMember::Services& services_;
  RebuildDriver& rebuilds_;
  Random random_;
  Backoff hand_overs_;
  Backoff copies_;
};

}  // namespace capstan
