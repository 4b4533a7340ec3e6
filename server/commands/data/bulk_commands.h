// Writes whose size depends on stored data. Small ones become one record. Large ones run as a SlicedCommand and become
// a bulk write (docs/model.md, "Bulk writes"). A command returns any outcome but kDone as its own, without a reply.
#pragma once

#include <span>
#include <vector>

#include "server/commands/data/sliced_command.h"

namespace capstan {

// Returns the elements of one slice of the result. They outlive the record, and no id occurs twice in the result.
using SliceReader = absl::FunctionRef<std::vector<Element>(Slice)>;

// As store_elements(), and replies the number of elements.
Outcome store_result(Call& call, const SlicedInput& input, const KeyRef& key, ElementKind kind, std::string_view event,
                     SliceReader read);

// As Evaluation::copy(). Does not reply.
Outcome copy_key(Call& call, const KeyRef& from, const KeyRef& to);

// As take_elements(), for disjoint ranges of an existing list or sorted set. Does not reply.
Outcome remove_ranges(Call& call, const KeyRef& key, ElementKind kind, std::span<const RankRange> ranges,
                      std::string_view event);

}  // namespace capstan
