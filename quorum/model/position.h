// Where an element of a list stands: the id of its element (kPosition). Lists are in the order of their positions'
// bytes; there is always room for another one. None ends in a 0 byte.
//
// A position is a path of numbers (FORMAT.md, "Positions"): pushes count the first one up or down, so it stays short
// however many there are; what is inserted between neighbours counts below one of them.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/ids.h"

namespace capstan {

// Positions grow by a byte for every five insertions that each land between the previous two. No scheme can bound
// them without giving elements new ones, which conflicts with concurrent writes. That happens at this length.
inline constexpr size_t kLongPositionBytes = 512;

// Of the first element of an empty list.
std::string first_position();
// Behind the last element, and before the first one: at most 8 bytes.
std::string position_after(std::string_view last);
std::string position_before(std::string_view first);
// The first of `count` positions that are about to be inserted in ascending order. Precondition: low < high.
std::string position_between(std::string_view low, std::string_view high, uint64_t count = 1);
// Either neighbour may be missing, and is then empty.
std::string position_within(std::string_view low, std::string_view high, uint64_t count = 1);
// One of these as the log has it that the element is written to. R's as it is; a writer's right behind it, before
// whatever was behind it, and no other log's ("ordered by position, then by log identity"), 8 bytes longer.
std::string position_of(LogId log, std::string position);

}  // namespace capstan
