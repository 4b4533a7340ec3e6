// Translates a batch of changes into the writes that an export's target needs.
#pragma once

#include "tools/export/change_batch.h"
#include "tools/export/export_target.h"
#include "tools/export/sibling_choice.h"

namespace capstan::tools {

// Leaves out the content that it adds to `unsupported`, and throws for content that cannot be left out. Updates the
// position's DatabaseMap and flags. It only reads the target.
TargetWrites translate_batch(const ChangeBatch& batch, ExportTarget& target, const SiblingChoice& siblings,
                             ExportPosition& position, UnsupportedContent& unsupported);

}  // namespace capstan::tools
