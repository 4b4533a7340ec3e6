// What LMPOP, ZMPOP and their blocking relatives have in common: the arguments "numkeys key… (LEFT|RIGHT or MIN|MAX)
// [COUNT count]".
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "server/eval/lookup.h"
#include "server/table/command.h"

namespace capstan {

struct MultiplePop {
  std::span<const std::string_view> keys;
  bool from_last = false;  // RIGHT, MAX
  uint64_t count = 1;
};

// What a pop found. `outcome` is the command's if a collection was found, because a large pop takes several runs.
struct Popped {
  Lookup lookup = Lookup::kMissing;
  Outcome outcome = Outcome::kDone;
};

// From args[index] to the last one. first, last: what the ends are called, in small letters. nullopt: refused, the
// error is replied.
std::optional<MultiplePop> multiple_pop_arguments(Call& call, size_t index, std::string_view first,
                                                  std::string_view last);

}  // namespace capstan
