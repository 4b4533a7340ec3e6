// Elements of a collection drawn at random: SPOP, SRANDMEMBER, HRANDFIELD, ….
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "server/commands/data/common/sliced_command.h"

namespace capstan {

// So many different ranks below `size`, each choice alike likely.
std::vector<uint64_t> draw_ranks(Call& call, uint64_t count, uint64_t size);

// Visits a slice's share of `count` different random elements. Each slice draws from its own part of the collection.
// Precondition: count <= size, the collection's.
void for_each_drawn(Call& call, const KeyRef& key, uint64_t size, uint64_t count, Slice slice,
                    absl::FunctionRef<void(const Element&)> visit);

// The id of one element; null if there is none.
Outcome reply_drawn_element(Call& call, const KeyRef& key, uint64_t size);

// How many elements args[2] asks for; negative: as many, with repetition. nullopt: refused, the error is replied.
std::optional<int64_t> draw_count_argument(Call& call);

// Replies an array of the elements that such a count asks for; all, in their order, if there are no more. `write`
// replies one of them, as `items` items of the array. Precondition: the collection has `size` elements.
Outcome reply_drawn_elements(Call& call, const KeyRef& key, uint64_t size, int64_t count, size_t items,
                             absl::FunctionRef<void(const Element&)> write);

}  // namespace capstan
