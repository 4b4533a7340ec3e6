// The keys that a live export keeps in its target until the cut-over.
#pragma once

#include <string_view>

namespace capstan::tools {

inline constexpr std::string_view kExportKeyPrefix = "capstan-export:";
inline constexpr std::string_view kExportStateKey = "capstan-export:state";
// These two are followed by a user's key of the same database.
inline constexpr std::string_view kExportIndexPrefix = "capstan-export:index:";
inline constexpr std::string_view kExportConflictsPrefix = "capstan-export:conflicts:";
// It is followed by a slot. The hash has the real expiry times of that slot's keys.
inline constexpr std::string_view kExportTtlsPrefix = "capstan-export:ttls:";

}  // namespace capstan::tools
