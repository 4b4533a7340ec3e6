// What commands do at the ends of lists, for LPOP, LMOVE and LMPOP as for those that wait for an element.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "server/commands/data/common/multiple_pop.h"
#include "server/eval/key_ref.h"

namespace capstan {

inline constexpr ElementKind kPosition = ElementKind::kPosition;

enum class ListEnd : uint8_t { kLeft, kRight };

// The list's element position for a new element that shall have that rank. Precondition: rank ≤ size, the list's.
std::string new_position(Call& call, const KeyRef& key, uint64_t size, uint64_t rank);

// Pushes values one after the other, and makes the list if its size is 0. They must outlive the record. Says nothing
// (notify()).
void push_elements(Call& call, const KeyRef& key, uint64_t size, ListEnd end, std::span<const std::string_view> values);

// Removes so many elements from that end of a list, and replies each of them as a bulk string, the outermost first.
// Precondition: 1 ≤ count ≤ size, the list's.
void pop_elements(Call& call, const KeyRef& key, uint64_t size, ListEnd end, uint64_t count);

// LEFT or RIGHT; nullopt: neither.
std::optional<ListEnd> parse_list_end(std::string_view word);

// Moves an element from one end of args[1] to one of args[2], which may be the same list, and replies it. Anything but
// kFound: nothing done, nothing replied; kMissing: there is no list args[1].
Lookup move_element(Call& call, ListEnd from, ListEnd to);

// Pops from the first list among these keys, and replies [key, [element…]]. Anything but kFound: nothing done, nothing
// replied.
Popped pop_first_list(Call& call, std::span<const std::string_view> keys, ListEnd end, uint64_t count);
constexpr ListEnd end_of_list(const MultiplePop& pop) { return pop.from_last ? ListEnd::kRight : ListEnd::kLeft; }

}  // namespace capstan
