// The last step of following a source: applying the writes that it took before its clients were stopped.
#pragma once

#include "tools/import/source_follower.h"

namespace capstan::tools {

// Returns once the source is fenced or idle, and the target has all its writes. Throws if the source may lack writes of
// its primary, or may no longer be the primary. `meanwhile` runs while it waits, and may throw.
void cut_over(SourceFollower& follower, int timeout_s, bool is_fenced, const std::function<void()>& meanwhile);

}  // namespace capstan::tools
