// Finds the values that a path matches. All functions may throw a Rejection.
#pragma once

#include <absl/container/inlined_vector.h>

#include <vector>

#include "formats/json/document.h"
#include "formats/json/path.h"

namespace capstan::json {

// The nodes belong to the document, and view the path's names.
using Matches = absl::InlinedVector<Node*, 2>;

// A value may match several times. Recursive descent lists the matches among a value's children before deeper ones.
Matches select(Document& document, const Path& path);
// Leaves out the last segment. Precondition: the path is not the root.
Matches select_parents(Document& document, const Path& path);

// --- the orders in which overlapping matches can be changed safely
// Returns the indexes of the matches, those of inner values first. Equal depths keep their order.
std::vector<size_t> deepest_first(const Matches& matches);
// Drops repeated matches, and those inside another match.
void keep_outermost(Document& document, const Path& path, Matches& matches);

}  // namespace capstan::json
