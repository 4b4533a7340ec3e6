// Every node takes every command, so the role in INFO and ROLE is only advice. Some clients refuse to write unless they
// find a primary, or exactly one.
#pragma once

#include <cstdint>

namespace capstan {

enum class ReportedRole : uint8_t {
  kOwn,                // a replica if the node holds shards and leads none
  kPrimary,            // always a primary
  kPrimaryInMajority,  // a primary while the node has a leader or reaches most nodes; otherwise kOwn
  kSolePrimary,        // the leader of shard 0 is the primary, and all other nodes are its replicas
};

}  // namespace capstan
