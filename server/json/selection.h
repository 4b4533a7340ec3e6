// Finds the values that a path matches.
#pragma once

#include <cstdint>
#include <vector>

#include "server/json/path.h"

namespace capstan::json {

// A change of a value invalidates the matches inside it.
struct Match {
  Value* value = nullptr;
  uint32_t depth = 0;  // 0 for the root
  uint32_t top = 0;    // the root's child that is or contains the value
};
using Matches = std::vector<Match>;

// A value may match several times. Recursive descent lists the matches among a value's children before deeper ones.
Result<Matches> select(Value& root, const Path& path, Budget& budget);
// Leaves out the last segment. Precondition: the path is not the root.
Result<Matches> select_parents(Value& root, const Path& path, Budget& budget);

}  // namespace capstan::json
