// A node cannot return to its old release once it has opened its directory, and it cannot work with peers from before
// kOldestProtocol. So a node whose directory is older than that first asks its running peers for their versions.
//
// Nodes from release 0.9 on answer a guest call (cluster/net/guest_call.h):
//   version  →  version <newest supported>
// Earlier ones state their version only on a link between members, after the PeerGate. The asking node passes that gate
// as an unknown disk and never states its own version, so the peer stores nothing about it.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/protocol_version.h"
#include "base/result.h"
#include "server/config/settings.h"

namespace capstan {

// Fails if a running peer is too old or does not state its version, or if an upgrade that should be held cannot be. It
// blocks, and changes no file.
Result<> check_peer_releases(const Settings& settings);

std::vector<std::string> answer_version_request(ProtocolVersion supported);
// Names the two ways to upgrade.
Error old_release_error(std::string_view peer, ProtocolVersion supported);

}  // namespace capstan
