// HSCAN, SSCAN and ZSCAN.
#pragma once

#include "server/table/command.h"

namespace capstan {

Outcome scan_collection(Call& call, ElementKind kind);

template <ElementKind kind>
Outcome scan_collection(Call& call) {
  return scan_collection(call, kind);
}

inline constexpr std::string_view kCollectionScanSyntax =
    "<key:key> <cursor:integer> [MATCH <pattern:pattern>] [COUNT <count:integer>]";

}  // namespace capstan
