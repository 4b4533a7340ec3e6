// The commands through which a loader changes a restore's target or a standby.
#pragma once

#include "server/feed/feed_control.h"
#include "server/table/command.h"

namespace capstan::backup {

inline constexpr std::string_view kInstallingError = "TRYAGAIN the standby is installing a new copy";

Outcome feed_attach(Call& call, FeedControl& control);
Outcome feed_apply(Call& call, FeedControl& control);
Outcome feed_erase(Call& call, FeedControl& control);
// As APPLY, but adds the batch to the shard's staged copy.
Outcome feed_stage(Call& call, FeedControl& control);

}  // namespace capstan::backup
