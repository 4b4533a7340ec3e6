// Marks a record that independent commands share (docs/internals/model.md, "Groups"), so that a standby may apply it
// slot by slot. The leader adds the removal of this script, which cannot exist, to the record. So the mark reaches the
// feed of every replica. It has the prefix of a PartMark, which all loaders leave out.
#pragma once

#include "formats/feed/part_marks.h"

namespace capstan::backup {

inline constexpr Change kGroupMark{Change::Type::kReplace, kScriptDatabase, "transaction g"};
static_assert(kGroupMark.key.starts_with(kPartMarkPrefix));

}  // namespace capstan::backup
