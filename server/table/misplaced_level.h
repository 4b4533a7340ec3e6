// A level at the end of a command that has no trailing form, as in `SADD tags a CONSISTENCY LOCAL`. Redis would take
// these words as data.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "server/table/arity.h"
#include "server/table/level.h"

namespace capstan {

enum class MisplacedLevel : uint8_t {
  kNone,
  kLikelyData,  // it is not written in capitals
  kAmbiguous,   // the command is refused
};

// `words` are those of a command without a prefix or a trailing form. Words that the command needs are always data.
inline MisplacedLevel find_misplaced_level(const CommandSpec& spec, std::span<const std::string_view> words) {
  const bool has_level = spec.scope != Scope::kConnection || (spec.keys.first != 0 && spec.key_use != kNotKey);
  const std::optional<size_t> at = has_level ? find_final_consistency(words, words_needed(spec)) : std::nullopt;
  if (!at) return MisplacedLevel::kNone;
  const auto is_capital = [](char letter) { return letter >= 'A' && letter <= 'Z'; };
  return words[*at] == "CONSISTENCY" && std::ranges::all_of(words[*at + 1], is_capital) ? MisplacedLevel::kAmbiguous
                                                                                        : MisplacedLevel::kLikelyData;
}

// The error, without its code.
inline std::string ambiguous_level_error(const CommandSpec& spec) {
  const std::string name = command_full_name(spec);
  return "'" + name +
         "' cannot tell a trailing CONSISTENCY from data: put the level first, as in CONSISTENCY <level> " + name +
         " <arguments>. After such a prefix, all arguments are data";
}

}  // namespace capstan
