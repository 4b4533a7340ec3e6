// CHANGEFEED STANDBY <shard> <step> <copy> [<flag>…]: one shard's part in installing a staged copy, in CAPSTAN PROMOTE
// or in CAPSTAN DEMOTE. server/node/standby_job.h runs the steps in order. Each replies the shard's StandbyStatus, and
// may be repeated.
//
//   status    changes nothing
//   inspect   the same, but also searches a standby for TTLs that an import into its source was holding
//   abort     discards a decided copy
//   hold      makes commands wait; from now on the copy must be installed
//   install   applies the next staged batch
//   open      ends the wait after the last batch
//   fence     makes links wait, and ends a restore
//   unfence   gives the shard back to its link
//   promote   makes a fenced shard writable and refuse links; discards its staged copy; leaves a mark for held TTLs
//   demote    makes the shard a standby that has its data but no source
//
// abort, hold and open change nothing unless the shard has that copy.
#pragma once

#include "server/feed/feed_control.h"
#include "server/table/command.h"

namespace capstan::backup {

inline constexpr std::string_view kIncompleteError =
    "ERR a shard's data is incomplete; CAPSTAN PROMOTE FORCE accepts that";

// The flags of the step promote. No other step takes any.
inline constexpr std::string_view kHeldTtlsFlag = "held-ttls";    // leave that mark even if only other shards have some
inline constexpr std::string_view kOverLimitFlag = "over-limit";  // leave an import mark that suspends eviction

Outcome feed_standby(Call& call, FeedControl& control);

}  // namespace capstan::backup
