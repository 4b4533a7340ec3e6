// Decides which protocol version the cluster uses: the newest that every member supports. The active version never goes
// down, because stored records may depend on it; a node that does not support it is refused as a peer.
//
// A node sends this as its first message on a link, and again when its active version rises:
//   version <newest supported> <active> [<holds: 0 or 1>]
//
// While a member holds the upgrade, the version rises only by finish(). A node needs the message of every member to
// raise the version, so it cannot miss a hold.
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
  // A node with an empty directory also begins at the old version. It holds only once it has met an upgrade.
  enum class Hold : uint8_t { kNo, kIfUpgrading, kYes };

  // Nodes are numbered from 0. `active` is the version that this node stored last.
  VersionNegotiation(unsigned self, ProtocolVersion supported, ProtocolVersion active, Hold hold = Hold::kNo);

  // Names the current members, this node included. Until the first call, only a peer can raise the version.
  void set_members(std::vector<unsigned> members);

  // The caller stores a new value durably before it acts on it.
  ProtocolVersion active() const { return active_; }
  // Records a peer's versions. Returns false if the two nodes cannot work together.
  [[nodiscard]] bool receive(unsigned node, ProtocolVersion supported, ProtocolVersion active, bool holds = false);

  // Whether this node holds upgrades.
  bool holds() const { return nodes_[self_].holds; }
  // Whether a member holds the cluster below this node's newest version.
  bool is_held() const;
  // The members that do not support this node's newest version, or have not been heard from.
  std::vector<unsigned> outdated_members() const;
  // Raises the version as if no member held it.
  void finish();

 private:
  struct Announcement {
    ProtocolVersion supported = 0;  // 0: not heard from yet
    bool holds = false;
  };

  Announcement announcement_of(unsigned node) const { return node < nodes_.size() ? nodes_[node] : Announcement(); }
  void raise_to_common_version();

  const unsigned self_;
  const Hold hold_;
  std::vector<unsigned> members_;
  std::vector<Announcement> nodes_;
  ProtocolVersion active_;
};

}  // namespace capstan::cluster
