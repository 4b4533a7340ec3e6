// A version is outlived if it had expired before a concurrent version was written. The later write began a new value,
// so the outlived one is neither a sibling nor part of a sum (docs/internals/model.md, "Expiry"). The join keeps it,
// because a concurrent renewal of its TTL may still arrive.
#pragma once

#include <optional>
#include <vector>

#include "quorum/model/key_state.h"

namespace capstan {

// Returns the other versions of a hash field, or nullopt if none is outlived.
std::optional<Versions> without_outlived(const Versions& field);

// Returns the outlived versions of the key's string, ascending.
std::vector<Dot> outlived_strings(const KeyState& state);
// Returns the mutation that removes these versions of a string.
ElementEffect removal_of_strings(std::vector<Dot> versions);
KeyState without_strings(KeyState state, std::vector<Dot> versions);

}  // namespace capstan
