// Writes whose size depends on stored data. Small ones become one record. Large ones run as a SlicedCommand and become
// a bulk write (docs/internals/model.md, "Bulk writes"). A command returns any outcome but kDone as its own, without a
// reply.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "server/commands/data/common/sliced_run.h"

namespace capstan {

// Returns the elements of one slice of the result. They outlive the record, and no id occurs twice in the result.
using SliceReader = absl::FunctionRef<std::vector<Element>(Slice)>;

// As store_elements(), and replies the number of elements.
Outcome store_result(Call& call, const SlicedInput& input, const KeyRef& key, ElementKind kind, std::string_view event,
                     SliceReader read);

// The last run of a sliced command that stores its result: as store_elements(), and replies the number of elements.
Outcome store_staged(Call& call, BulkWriter& writer, const KeyRef& key, ElementKind kind, std::string_view event);
// The last run of one that removes elements from a collection of `size`: as take_elements(). Does not reply.
void remove_staged(Call& call, BulkWriter& writer, const KeyRef& key, ElementKind kind, uint64_t size,
                   std::string_view event);

// As KeyOperations::copy(). Does not reply.
Outcome copy_key(Call& call, const KeyRef& from, const KeyRef& to);

// As take_elements(), for disjoint ranges of an existing list or sorted set. Does not reply.
Outcome remove_ranges(Call& call, const KeyRef& key, ElementKind kind, std::span<const RankRange> ranges,
                      std::string_view event);

struct LargePop {
  KeyRef key;
  ElementKind kind;
  std::string_view event;
  uint64_t size = 0;
  uint64_t count = 0;
};
using ElementVisitor = absl::FunctionRef<void(const Element&)>;

// Removes `count` elements, which `select` visits slice by slice. The reply is `write_head`, then `write` of each.
// nullopt: nothing was done, and the caller must pop them in one step.
std::optional<Outcome> pop_in_slices(Call& call, const LargePop& pop,
                                     absl::FunctionRef<void(Slice, ElementVisitor)> select,
                                     absl::FunctionRef<void()> write_head, ElementVisitor write);

}  // namespace capstan
