// The limit on the payload of a message between nodes.
#pragma once

#include <cstdint>

#include "cluster/net/link.h"

namespace capstan {

// Of a command's words, or of its reply. A message that is too large would break the link, and with it what others have
// under way. The rest is for what goes with them.
inline constexpr uint64_t kMaxForwardedBytes = cluster::kMaxMessageBytes - (uint64_t{512} << 10);

}  // namespace capstan
