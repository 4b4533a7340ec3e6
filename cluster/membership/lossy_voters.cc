#include "cluster/membership/lossy_voters.h"

#include <algorithm>
#include <utility>

namespace capstan::cluster {

void LossyVoters::update(const consensus::Configuration& configuration, QualityOf quality_of, consensus::Time now) {
  auto before = std::exchange(lossy_since_, {});
  successors_.clear();
  const std::vector<consensus::Member>& voters = configuration.voters();
  for (const consensus::Member& voter : voters) {
    size_t good = 0;
    bool has_loss = false;
    for (const consensus::Member& other : voters) {
      const LinkQuality quality = other.id == voter.id ? LinkQuality::kGood : quality_of(voter.node, other.node);
      good += quality == LinkQuality::kGood ? 1 : 0;
      has_loss |= quality == LinkQuality::kLossy;
    }
    if (2 * good > voters.size()) {
      successors_.push_back(voter.id);
    } else if (has_loss) {
      lossy_since_.insert(*before.try_emplace(voter.id, now).first);
    }
  }
  if (lossy_since_.empty()) attempts_ = 0;
}

consensus::PeerId LossyVoters::next_successor(consensus::PeerId leader, consensus::Time now) {
  // The links between followers carry fewer packets, so their reports come later.
  constexpr consensus::Time kReportDelay = 2000 * consensus::kMillisecond;
  // The loss can defeat an attempt. But the successors may also refuse, and each attempt pauses the shard.
  constexpr consensus::Time kBackoffStep = 500 * consensus::kMillisecond;
  constexpr unsigned kMostSteps = 60;
  if (!contains(leader) || successors_.empty() || now < std::max(next_attempt_, lossy_since_[leader] + kReportDelay))
    return consensus::kNoPeer;
  next_attempt_ = now + kBackoffStep * std::min(++attempts_, kMostSteps);
  return successors_[attempts_ % successors_.size()];
}

}  // namespace capstan::cluster
