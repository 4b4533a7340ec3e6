// Taking the lowest or highest members out of sorted sets: ZPOPMIN, ZMPOP, and their blocking relatives.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "server/commands/data/common/multiple_pop.h"

namespace capstan {

enum class End : uint8_t { kLowest, kHighest };

enum class PopReply : uint8_t {
  kOne,      // key, member, score: BZPOPMIN
  kSeveral,  // key, [[member, score], …]: ZMPOP
};

// Takes up to `count` members out of the first of these keys that has some, and replies them with the key's name.
// kMissing: none has any; nothing is replied. kWrongType: a key before it has another type; nothing is replied.
// Precondition: count > 0.
Popped pop_from_first(Call& call, std::span<const std::string_view> keys, End end, uint64_t count, PopReply shape);

constexpr End end_of(const MultiplePop& pop) { return pop.from_last ? End::kHighest : End::kLowest; }

}  // namespace capstan
