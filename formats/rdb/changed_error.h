// Shared by SYNC and by capstan-admin export, which then takes its snapshot from the change feed.
#pragma once

#include <string_view>

namespace capstan::rdb {

inline constexpr std::string_view kChangedError =
    "ERR the data may have changed during SYNC, so the file would be no snapshot; use capstan-admin export FILE";

}  // namespace capstan::rdb
