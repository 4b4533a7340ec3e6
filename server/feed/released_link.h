// The standby link of release 35fb935 may feed a standby of that release, which would drop a bulk write with the action
// kChange, and stops at a hash field with a deadline. So a source makes neither while that link subscribes.
#pragma once

#include "server/eval/evaluation.h"
#include "server/feed/feed_control.h"

namespace capstan::backup {

// Notes in the record whether that link is among the subscribers, which include `name` with its new lease. Returns
// false if `name` is that link, and must not begin to read until such a write has ended.
bool admit_subscriber(Evaluation& evaluation, const FeedControl& control, std::string_view name);

}  // namespace capstan::backup
