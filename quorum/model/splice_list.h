// Several splices of one string as one mutation (Action::kSplices): pairs of offset and bytes, applied in order.
#pragma once

#include <absl/functional/function_ref.h>

#include <string>
#include <string_view>

#include "quorum/model/record.h"

namespace capstan {

// Checks bytes from a disk or a peer.
bool is_splice_list(std::string_view bytes);

// Merges overlapping splices now and then, so that the list stays proportional to the bytes that it changes.
void append_splice(std::string& list, uint64_t offset, std::string_view bytes);

using SpliceVisitor = absl::FunctionRef<void(uint64_t offset, std::string_view bytes)>;
// Precondition: effect.splices().
void for_each_splice(const ElementEffect& effect, SpliceVisitor visit);

}  // namespace capstan
