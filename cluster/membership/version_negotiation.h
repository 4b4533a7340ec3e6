// Decides which protocol version the cluster uses: the newest that every member supports. The active version never goes
// down, because stored records may depend on it; a node that does not support it is refused as a peer.
//
// A node sends this as its first message on a link, and again when its active version rises:
//   version <newest supported> <active>
//
// A state machine without I/O.
#pragma once

#include <string_view>
#include <vector>

#include "base/protocol_version.h"

namespace capstan::cluster {

inline constexpr std::string_view kVersionMessage = "version";

class VersionNegotiation {
 public:
  // Nodes are numbered from 0. `active` is the version that this node stored last.
  VersionNegotiation(unsigned self, ProtocolVersion supported, ProtocolVersion active);

  // Names the current members, this node included. Until the first call, only a peer can raise the version.
  void set_members(std::vector<unsigned> members);

  // The caller stores a new value durably before it acts on it.
  ProtocolVersion active() const { return active_; }
  // Records a peer's versions. Returns false if the two nodes cannot work together.
  [[nodiscard]] bool receive(unsigned node, ProtocolVersion supported, ProtocolVersion active);

 private:
  ProtocolVersion supported_by(unsigned node) const { return node < supported_.size() ? supported_[node] : 0; }
  void raise_to_common_version();

  const unsigned self_;
  std::vector<unsigned> members_;
  std::vector<ProtocolVersion> supported_;  // by node; 0: not heard from yet
  ProtocolVersion active_;
};

}  // namespace capstan::cluster
