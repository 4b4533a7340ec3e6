#include "cluster/membership/version_negotiation.h"

#include <algorithm>
#include <utility>

namespace capstan::cluster {

VersionNegotiation::VersionNegotiation(unsigned self, ProtocolVersion supported, ProtocolVersion active, Hold hold)
    : self_(self), hold_(hold), nodes_(self + 1), active_(active) {
  nodes_[self] = {supported, hold == Hold::kYes};
}

void VersionNegotiation::set_members(std::vector<unsigned> members) {
  members_ = std::move(members);
  raise_to_common_version();
}

bool VersionNegotiation::receive(unsigned node, ProtocolVersion supported, ProtocolVersion active, bool holds) {
  const ProtocolVersion newest = nodes_[self_].supported;
  if (supported < active_ || active > newest) return false;
  if (node >= nodes_.size()) nodes_.resize(node + 1);
  nodes_[node] = {supported, holds};
  if (hold_ == Hold::kIfUpgrading && (holds || supported < newest)) nodes_[self_].holds = true;
  active_ = std::max(active_, active);
  raise_to_common_version();
  return true;
}

bool VersionNegotiation::is_held() const {
  return active_ < nodes_[self_].supported &&
         std::ranges::any_of(members_, [this](unsigned node) { return announcement_of(node).holds; });
}

std::vector<unsigned> VersionNegotiation::outdated_members() const {
  std::vector<unsigned> outdated = members_;
  std::erase_if(outdated, [this](unsigned node) { return announcement_of(node).supported >= nodes_[self_].supported; });
  return outdated;
}

void VersionNegotiation::finish() {
  ProtocolVersion common = members_.empty() ? 0 : nodes_[self_].supported;
  for (const unsigned node : members_) common = std::min(common, announcement_of(node).supported);
  active_ = std::max(active_, common);
}

void VersionNegotiation::raise_to_common_version() {
  if (!is_held()) finish();
}

}  // namespace capstan::cluster
