// Writes the changes of a JSON document (quorum/model/json_elements.h) to an export's target.
#pragma once

#include "tools/export/change_batch.h"
#include "tools/export/target_script.h"

namespace capstan::tools {

extern const std::string_view kJsonScript;

// Precondition: each element has at most one value, and a key that the delta replaces has been deleted.
void export_json(const KeyDelta& delta, Operations& out);
// Writes only the index, for a document that the target has already.
void index_document(const KeyDelta& delta, Operations& out);

}  // namespace capstan::tools
