#include "cluster/membership/version_negotiation.h"

#include <algorithm>
#include <utility>

namespace capstan::cluster {

VersionNegotiation::VersionNegotiation(unsigned self, ProtocolVersion supported, ProtocolVersion active)
    : self_(self), supported_(self + 1), active_(active) {
  supported_[self] = supported;
}

void VersionNegotiation::set_members(std::vector<unsigned> members) {
  members_ = std::move(members);
  raise_to_common_version();
}

bool VersionNegotiation::receive(unsigned node, ProtocolVersion supported, ProtocolVersion active) {
  if (supported < active_ || active > supported_[self_]) return false;
  if (node >= supported_.size()) supported_.resize(node + 1);
  supported_[node] = supported;
  active_ = std::max(active_, active);
  raise_to_common_version();
  return true;
}

void VersionNegotiation::raise_to_common_version() {
  ProtocolVersion common = members_.empty() ? 0 : supported_[self_];
  for (const unsigned node : members_) common = std::min(common, supported_by(node));
  active_ = std::max(active_, common);
}

}  // namespace capstan::cluster
