// Keeps data that came with protocol version 3 away from nodes and standby links that cannot read it.
#pragma once

#include "server/table/command.h"

namespace capstan {

// Both return false if they have replied an error. `what` is a plural.
bool require_new_data_support(Call& call, std::string_view what);
bool require_kind_support(Call& call, ElementKind kind);

}  // namespace capstan
