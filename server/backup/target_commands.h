// The commands that load a restore's target or a standby, and promote it.
#pragma once

#include "server/backup/feed_control.h"
#include "server/table/command.h"

namespace capstan::backup {

Outcome feed_attach(Call& call, FeedControl& control);
Outcome feed_apply(Call& call, FeedControl& control);
Outcome feed_erase(Call& call, FeedControl& control);
Outcome promote_shard(Call& call, FeedControl& control);

}  // namespace capstan::backup
