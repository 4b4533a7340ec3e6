// JSON values as RESP values instead of text: JSON.RESP, and the option FORMAT.
#pragma once

#include "formats/json/document.h"
#include "formats/json/printer.h"
#include "server/commands/data/json/request.h"

namespace capstan::json {

enum class Shape : uint8_t {
  kText,
  kExpandScalars,  // EXPAND1: strings and containers stay text
  kExpand,         // EXPAND: with maps and arrays
  kTagged,         // JSON.RESP: arrays that begin with their bracket
};

// Returns the shape that FORMAT at this argument names. `text_name` is the command's name for kText. Returns nullopt if
// there is no such option, because "format" is also a legacy path. Throws a Rejection if it cannot be used.
std::optional<Shape> shape_option(Request& request, size_t index, std::string_view text_name);

// Throws a Rejection if the reply gets too large.
void reply_value(Request& request, Document& document, Node& node, Shape shape, const Format& format = {});

}  // namespace capstan::json
