// Writes the changes of a stream (lmdb-store/FORMAT.md, "Streams") to an export's target. The feed names groups,
// consumers and lists of field names by numbers, so the target has a hash that translates them.
#pragma once

#include "tools/export/change_batch.h"
#include "tools/export/target_script.h"
#include "tools/export/target_support.h"

namespace capstan::tools {

// Also defines finish_stream(key), which must run before that hash is deleted.
extern const std::string_view kStreamScript;

struct StreamExport {
  const TargetFeatures& features;
  UnsupportedContent& unsupported;
  bool is_kept = false;        // the target has the entries and the pending entries
  bool is_incomplete = false;  // a later batch brings more of a copy or of a bulk write
};

void export_stream(const KeyDelta& delta, const StreamExport& how, Operations& out);

}  // namespace capstan::tools
