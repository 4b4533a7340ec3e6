#include "quorum/quorums/preference_list.h"

#include <algorithm>
#include <utility>

namespace capstan {

uint32_t Quorum::needed(uint32_t replicas) const {
  switch (kind) {
    case Kind::kNumber:
      return number;
    case Kind::kAll:
      return replicas;
    default:
      return replicas / 2 + 1;
  }
}

PreferenceList::PreferenceList(std::vector<Member> members, uint32_t homes, std::string_view self)
    : members_(std::move(members)), homes_(homes), self_(find(self).value()), links_(members_.size()) {
  for (NodeIndex node = 0; node < homes_; ++node) {
    replicas_ += members_[node].part != Part::kNew;
    joint_ |= members_[node].part != Part::kBoth;
    const std::string& data_centre = members_[node].data_centre;
    if (std::count(data_centres_.begin(), data_centres_.end(), data_centre) == 0) data_centres_.push_back(data_centre);
  }
}

std::optional<NodeIndex> PreferenceList::find(std::string_view node_name) const {
  for (NodeIndex node = 0; node < size(); ++node) {
    if (name(node) == node_name) return node;
  }
  return std::nullopt;
}

uint32_t PreferenceList::homes_down() const {
  return static_cast<uint32_t>(std::count(links_.begin(), links_.begin() + homes_, Link::kDown));
}

void PreferenceList::end_startup() {
  for (NodeIndex node = 0; node < size(); ++node) {
    if (node != self_ && links_[node] == Link::kUnknown) links_[node] = Link::kDown;
  }
}

QuorumTally PreferenceList::tally(const Quorum& quorum, absl::FunctionRef<bool(NodeIndex)> counts) const {
  QuorumTally total = tally_without(Part::kNew, quorum, counts);
  if (!joint_) return total;
  // The count falls short by as much as in the worse of the two sets.
  const QuorumTally next = tally_without(Part::kOld, quorum, counts);
  total.count = std::min(total.count, std::max(total.needed + next.count, next.needed) - next.needed);
  return total;
}

QuorumTally PreferenceList::tally_without(Part excluded, const Quorum& quorum,
                                          absl::FunctionRef<bool(NodeIndex)> counts) const {
  if (quorum.kind == Quorum::Kind::kLocalQuorum) {
    const std::string& own = members_[self_].data_centre;
    QuorumTally local = tally_in(own, excluded, counts);
    const auto transfers = [this](NodeIndex node) -> bool { return transferring_[node]; };
    const auto serves = [this](NodeIndex node) { return !transferring_[node] && !down(node) && !failed(node); };
    if (!local.met() && tally_in(own, excluded, transfers).count > 0 && !tally_in(own, excluded, serves).met()) {
      for (const std::string& data_centre : data_centres_) {
        const QuorumTally other = tally_in(data_centre, excluded, counts);
        if (other.met() && local.count + other.count >= local.needed) local.count = local.needed;
      }
    }
    return {local.count, std::max(local.needed, 1u)};
  }
  QuorumTally total;
  if (quorum.kind == Quorum::Kind::kEachQuorum) {
    for (const std::string& data_centre : data_centres_) {
      const QuorumTally part = tally_in(data_centre, excluded, counts);
      total.count += std::min(part.count, part.needed);
      total.needed += part.needed;
    }
    return total;
  }
  uint32_t members = 0;
  for (NodeIndex node = 0; node < homes_; ++node) {
    if (members_[node].part == excluded) continue;
    ++members;
    total.count += counts(node);
  }
  total.needed = quorum.needed(members);
  return total;
}

QuorumTally PreferenceList::tally_in(const std::string& data_centre, Part excluded,
                                     absl::FunctionRef<bool(NodeIndex)> counts) const {
  uint32_t members = 0;
  uint32_t count = 0;
  for (NodeIndex node = 0; node < homes_; ++node) {
    if (members_[node].data_centre != data_centre || members_[node].part == excluded) continue;
    ++members;
    count += counts(node);
  }
  return {count, members == 0 ? 0 : members / 2 + 1};
}

}  // namespace capstan
