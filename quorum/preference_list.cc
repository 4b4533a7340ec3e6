#include "quorum/preference_list.h"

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
  if (quorum.kind == Quorum::Kind::kLocalQuorum) return tally_in(members_[self_].data_centre, counts);
  QuorumTally total;
  if (quorum.kind == Quorum::Kind::kEachQuorum) {
    for (const std::string& data_centre : data_centres_) {
      const QuorumTally part = tally_in(data_centre, counts);
      total.count += std::min(part.count, part.needed);
      total.needed += part.needed;
    }
    return total;
  }
  total.needed = quorum.needed(homes_);
  for (NodeIndex node = 0; node < homes_; ++node) total.count += counts(node);
  return total;
}

QuorumTally PreferenceList::tally_in(const std::string& data_centre, absl::FunctionRef<bool(NodeIndex)> counts) const {
  uint32_t replicas = 0;
  uint32_t count = 0;
  for (NodeIndex node = 0; node < homes_; ++node) {
    if (members_[node].data_centre != data_centre) continue;
    ++replicas;
    count += counts(node);
  }
  return {count, replicas / 2 + 1};
}

}  // namespace capstan
