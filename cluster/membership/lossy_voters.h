// Keeps a shard's leadership away from *lossy* voters: those that reach a majority only over links that lose packets.
// All nodes judge by the same gossiped reports, and a successor needs good links to a majority. So a lossy follower, or
// loss on all links, moves no leader. No I/O.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <string>
#include <vector>

#include "consensus/configuration.h"
#include "consensus/types.h"

namespace capstan::cluster {

enum class LinkQuality : uint8_t { kGood, kUnknown, kLossy };

class LossyVoters {
 public:
  using QualityOf = absl::FunctionRef<LinkQuality(const std::string& node, const std::string& other)>;

  // Call it several times a second.
  void update(const consensus::Configuration& configuration, QualityOf quality_of, consensus::Time now);
  bool contains(consensus::PeerId voter) const { return lossy_since_.contains(voter); }
  // Returns the voter to which the leader should try to hand over now, or kNoPeer.
  consensus::PeerId next_successor(consensus::PeerId leader, consensus::Time now);

 private:
  std::map<consensus::PeerId, consensus::Time> lossy_since_;
  std::vector<consensus::PeerId> successors_;
  consensus::Time next_attempt_ = 0;
  unsigned attempts_ = 0;
};

}  // namespace capstan::cluster
