#include "cluster/version_negotiation.h"

#include <algorithm>

namespace capstan::cluster {

VersionNegotiation::VersionNegotiation(size_t nodes, unsigned self, ProtocolVersion supported, ProtocolVersion active)
    : self_(self), supported_(nodes), active_(active) {
  supported_[self] = supported;
  raise_to_common_version();
}

bool VersionNegotiation::receive(unsigned node, ProtocolVersion supported, ProtocolVersion active) {
  if (supported < active_ || active > supported_[self_]) return false;
  if (node >= supported_.size()) supported_.resize(node + 1);  // it has joined since
  supported_[node] = supported;
  active_ = std::max(active_, active);
  raise_to_common_version();
  return true;
}

void VersionNegotiation::raise_to_common_version() {
  active_ = std::max(active_, *std::min_element(supported_.begin(), supported_.end()));
}

}  // namespace capstan::cluster
