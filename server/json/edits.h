// Changes of values, and the orders in which overlapping matches can be changed safely.
#pragma once

#include <optional>
#include <vector>

#include "server/json/selection.h"

namespace capstan::json {

// Returns the indexes of the matches, those of inner values first. Equal depths keep their order.
std::vector<size_t> deepest_first(const Matches& matches);
// Drops repeated matches, and those inside another match.
void keep_outermost(Matches& matches);
enum class Erase : uint8_t { kAll, kOnlyMembers };
// Removes the matches from their arrays and objects. The root stays.
void erase_matches(Value& root, const Matches& matches, Erase which);
// Applies a merge patch (RFC 7396). It stops halfway if the budget is exhausted.
void merge_patch(Value& target, const Value& patch, Budget& budget);

enum class Arithmetic : uint8_t { kAdd, kMultiply };
// Two int64 give an int64 unless that overflows, and all other numbers a double. Returns nullopt if it is not finite.
std::optional<Value> calculate(Arithmetic operation, const Value& a, const Value& b);

}  // namespace capstan::json
