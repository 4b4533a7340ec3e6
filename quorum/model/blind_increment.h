// A blind increment is an additive version from a writer's log without Origin::kCounter. It is added to any older
// assignment, also one that arrives later. So a STRONG read that returns it alone has to bind it (resolve.h), and the
// store keeps it in the general form, where reads look at versions.
#pragma once

#include "quorum/model/version.h"

namespace capstan {

inline bool is_blind_increment(const ElementEffect& put, LogId log) {
  return put.additive && put.origin == Origin::kUnmarked && !log.agreed();
}

inline bool is_blind_increment(const Version& version) {
  return version.additive && version.origin == Origin::kUnmarked && !version.dot.log.agreed();
}

// Whether a read can skip conflict resolution.
inline bool needs_no_resolution(const Versions& versions) {
  return versions.size() == 1 && (!is_blind_increment(versions[0]) || !versions[0].bound.empty());
}

}  // namespace capstan
