// Decides which JSON commands of a source have the same effect on Capstan, whatever the document holds. The keys of all
// others are copied. docs/reference/migration.md, "Commands whose results differ", has the reasons. Pure.
#pragma once

#include "tools/import/command_translation.h"

namespace capstan::tools {

// Accepts only forms that are known to agree, so a new command, option or path feature of the source is copied.
bool is_replayable_json(const Command& command, bool is_from_valkey);

// Whether the target's reply, in RESP2, shows that the source may have had another result.
bool json_reply_needs_copy(std::string_view name, std::string_view reply);

}  // namespace capstan::tools
