// Reads a long string piece by piece, for commands that would otherwise assemble it only to look at each byte once.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <string_view>

#include "server/eval/evaluation.h"

namespace capstan {

// Gets a piece's offset in the string and its bytes, which are valid during the call. Returns false to stop. It must
// not use the evaluation.
using PieceVisitor = absl::FunctionRef<bool(uint64_t offset, std::string_view bytes)>;

// Visits the bytes that StringOperations::range() returns, in order and in pieces that are not empty. It may throw as
// range() does, also after a visit.
void visit_string(Evaluation& evaluation, const KeyRef& key, uint64_t offset, uint64_t length, PieceVisitor visit);

}  // namespace capstan
