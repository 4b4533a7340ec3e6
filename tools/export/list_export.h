// Writes the changes of a list to an export's target. The feed names items by their positions, and Redis by their
// indexes. So the target has a second list with the position of each item.
#pragma once

#include "tools/export/change_batch.h"
#include "tools/export/target_script.h"

namespace capstan::tools {

extern const std::string_view kListScript;

void export_list(const KeyDelta& delta, Operations& out);
// Appends only the positions, for items that the target has.
void index_list(const KeyDelta& delta, Operations& out);

}  // namespace capstan::tools
