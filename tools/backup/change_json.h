// Changes as JSON, for `capstan-admin changes` (docs/reference/changes.md).
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "formats/feed/changes.h"

namespace capstan::backup {

// The changes to users' keys that match the pattern, as JSON objects with commas between them. Empty if there are none.
// `slots` are those of the shard. A failover may repeat changes to slots that it has released, and those are left out.
std::string changes_as_json(std::string_view changes, SlotRange slots, const std::optional<std::string>& pattern);

}  // namespace capstan::backup
