#pragma once

#include "server/table/command.h"

namespace capstan::backup {

inline constexpr uint32_t kFeedCommandFlags = kChangeFeed | kAdmin | kNoscript | kNoMulti | kSkipSlowlog;

}  // namespace capstan::backup
