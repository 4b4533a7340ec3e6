// The arguments of BF.RESERVE and BF.INSERT. Pure.
#pragma once

#include <span>
#include <string_view>

#include "formats/bloom/layer.h"

namespace capstan::bloom {

struct Options {
  Parameters parameters = {};
  bool may_create = true;
  std::span<const std::string_view> items = {};
  std::string_view error = {};  // the reply, if the arguments are invalid
};

// args[0] is the command's name, and the arity fits.
Options parse_reserve(std::span<const std::string_view> args);
Options parse_insert(std::span<const std::string_view> args);

}  // namespace capstan::bloom
